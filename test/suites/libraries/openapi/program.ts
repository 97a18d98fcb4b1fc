/**
 * A client that uses the types that openapi-typescript generates from a node's OpenAPI document. Its argument
 * is the node's URL.
 */
import createClient from 'openapi-fetch';
import type { paths } from './kvorum.d.ts';

const api = createClient<paths>({
  baseUrl: process.argv[2]!,
  headers: { authorization: `Bearer ${process.env['KVORUM_PASSWORD']}` },
});
const path = { key: 'config/färg' };

// A value is bytes, not JSON.
const put = await api.PUT('/v1/kv/{key}', {
  params: { path, query: { ttl: 600 } },
  body: 'blue',
  bodySerializer: (body) => body,
});
const read = await api.GET('/v1/kv/{key}', { params: { path }, parseAs: 'text' });
const list = await api.GET('/v1/kv', { params: { query: { prefix: 'config/' } } });
const { key, version } = list.data!.items[0]!;
const swap = await api.POST('/v1/transaction', {
  body: { if: [{ key, version }], then: [['SET', key, 'green']] },
});
const late = await api.DELETE('/v1/kv/{key}', { params: { path, header: { 'if-match': `"${version}"` } } });
// @ts-expect-error: the generated types reject a version that is not a number
const wrong = await api.POST('/v1/transaction', { body: { if: [{ key, version: 'one' }] } });

console.log(put.response.status, read.data, swap.data?.succeeded, late.error?.code, wrong.error?.code);
