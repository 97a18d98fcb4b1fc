import { respond } from '../../../conformance/server.js';

export const dynamic = 'force-dynamic';

export default async function Page() {
  return <output>{btoa(await respond('POST'))}</output>;
}
