/**
 * An application's test. scripts/check-package.ts type-checks it and runs it against the installed package.
 */
import assert from 'node:assert/strict';
import { connect } from 'kvorum/client';
import { startServer, type TestServer } from 'kvorum/testing';

await using server: TestServer = await startServer();
await using kv = await connect(server.httpUrl);
await kv.set('code', '1234', { ttl: 600_000 });
await server.advanceTime(600_001);
assert.equal(await kv.get('code'), undefined);
console.log('done');
