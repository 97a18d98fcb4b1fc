import { respond } from '../../conformance/server.js';

export async function GET({ method }) {
  return new Response(await respond(method));
}

export const POST = GET;
