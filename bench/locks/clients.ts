/** The lock and lease clients that are compared. Each talks to the leader of its system. */
import { once } from 'node:events';
import { connect as connectSocket } from 'node:net';
import type * as client from '../../src/client/index.ts';
import { RespClient } from '../../test/support/resp-client.ts';
import { callOnce, field, fields, varint } from '../etcd-load.ts';
import { GrpcConnection } from '../grpc.ts';
import { HOST } from '../processes.ts';
import { encode } from '../resp-load.ts';
import type { Server } from '../systems.ts';

/** One contender, with its own connection and lease. */
export interface Locker {
  /** Waits for the lock. Resolves to a number that must increase from grant to grant. */
  lock(): Promise<number>;
  unlock(): Promise<unknown>;
  close(): Promise<unknown>;
}

/** Leases with one key each, on one connection. */
export interface Leases {
  /** Grants more leases, and resolves to their ids. */
  grant(count: number): Promise<number[]>;
  /** Sends one renewal, without waiting for the reply. Missing if the client renews automatically. */
  renew?(id: number): void;
  close(): Promise<unknown>;
}

export interface LockClient {
  readonly name: string;
  readonly system: 'etcd' | 'kvorum';
  locker(leader: Server, lock: string): Promise<Locker>;
  /** `onRenewal` reports the result of each renewal that the client can see. */
  leases(leader: Server, onRenewal: (isAlive: boolean) => void): Promise<Leases>;
}

export const LEASE_TTL_MS = 10_000;
/** A contender's lease outlasts the benchmark, so it needs no renewal. */
const LOCKER_TTL_MS = 600_000;

const integer = (number: number, value: number): Buffer => Buffer.concat([varint(number * 8), varint(value)]);

function fieldOf(message: Buffer, wanted: number): string | Buffer | undefined {
  for (const { number, value } of fields(message)) if (number === wanted) return value;
  return undefined;
}

let lastEtcdLease = 0;

async function grantEtcd(connection: GrpcConnection, ttlMs: number): Promise<number> {
  const id = (lastEtcdLease += 1);
  await callOnce(connection, Buffer.concat([integer(1, ttlMs / 1000), integer(2, id)]));
  return id;
}

const ETCD: LockClient = {
  name: 'etcd, gRPC',
  system: 'etcd',
  async locker({ port }, name) {
    const leases = await GrpcConnection.open(HOST, port, '/etcdserverpb.Lease/LeaseGrant');
    const request = Buffer.concat([field(1, name), integer(2, await grantEtcd(leases, LOCKER_TTL_MS))]);
    const locks = await GrpcConnection.open(HOST, port, '/v3lockpb.Lock/Lock');
    const unlocks = await GrpcConnection.open(HOST, port, '/v3lockpb.Lock/Unlock');
    let key: Buffer | string = '';
    return {
      async lock() {
        // LockResponse: header = 1, key = 2. ResponseHeader: revision = 3.
        const response = await callOnce(locks, request);
        key = fieldOf(response, 2) ?? '';
        const revision = Buffer.from(fieldOf(fieldOf(response, 1) as Buffer, 3) as string, 'hex');
        return revision.reduceRight((sum, byte) => sum * 128 + (byte & 0x7f), 0);
      },
      unlock: () => callOnce(unlocks, field(1, key)),
      close: async () => [leases, locks, unlocks].forEach((connection) => connection.close()),
    };
  },
  async leases({ port }, onRenewal) {
    const grants = await GrpcConnection.open(HOST, port, '/etcdserverpb.Lease/LeaseGrant');
    const puts = await GrpcConnection.open(HOST, port, '/etcdserverpb.KV/Put');
    const renewals = await GrpcConnection.open(HOST, port, '/etcdserverpb.Lease/LeaseKeepAlive');
    // The response has no TTL (field 3) if the lease has ended.
    const send = renewals.stream((reply) =>
      onRenewal(reply instanceof Buffer && fieldOf(reply, 3) !== undefined),
    );
    const grant = async (): Promise<number> => {
      const id = await grantEtcd(grants, LEASE_TTL_MS);
      await callOnce(puts, Buffer.concat([field(1, `service/${id}`), field(2, 'up'), integer(3, id)]));
      return id;
    };
    return {
      grant: (length) => Promise.all(Array.from({ length }, grant)),
      renew: (id) => send(integer(1, id)),
      close: async () => [grants, puts, renewals].forEach((connection) => connection.close()),
    };
  },
};

function numberOf(reply: unknown): number {
  if (typeof reply !== 'number') throw new Error(`kvorum replied with ${JSON.stringify(reply)}`);
  return reply;
}

const RESP: LockClient = {
  name: 'kvorum, RESP',
  system: 'kvorum',
  async locker(leader, name) {
    const connection = await RespClient.connect(leader);
    const lease = `${numberOf(await connection.call('KVORUM.LEASE', 'GRANT', `${LOCKER_TTL_MS}`))}`;
    return {
      lock: () => connection.call('KVORUM.LOCK', name, lease, 'WAIT', '0').then(numberOf),
      unlock: () => connection.call('KVORUM.UNLOCK', name, lease).then(numberOf),
      close: () => connection.call('KVORUM.LEASE', 'REVOKE', lease).finally(() => connection.close()),
    };
  },
  async leases(leader, onRenewal) {
    const connection = await RespClient.connect(leader);
    const renewals = connectSocket({ host: HOST, port: leader.port, noDelay: true });
    await once(renewals, 'connect');
    let begun = '';
    renewals.setEncoding('latin1').on('data', (text: string) => {
      const lines = (begun + text).split('\n');
      begun = lines.pop() ?? '';
      for (const line of lines) onRenewal(line.startsWith(':'));
    });
    return {
      async grant(length) {
        const grants = Array.from({ length }, () => ['KVORUM.LEASE', 'GRANT', `${LEASE_TTL_MS}`]);
        const ids = (await connection.send(grants)).map(numberOf);
        const replies = await connection.send(
          ids.map((id) => ['SET', `service/${id}`, 'up', 'LEASE', `${id}`]),
        );
        if (replies.some((reply) => reply !== 'OK')) throw new Error('kvorum did not attach a key');
        return ids;
      },
      renew: (id) => void renewals.write(encode(['KVORUM.LEASE', 'RENEW', `${id}`])),
      async close() {
        connection.close();
        renewals.destroy();
      },
    };
  },
};

async function connect({ url = '' }: Server): Promise<client.Connection> {
  const built = new URL('../../dist/client/index.js', import.meta.url).href;
  return ((await import(built)) as typeof client).connect(url);
}

const LIBRARY: LockClient = {
  name: 'kvorum, connect()',
  system: 'kvorum',
  async locker(leader, name) {
    const kv = await connect(leader);
    let grant: client.Grant | undefined;
    return {
      lock: async () => (grant = await kv.lock(name)).token,
      unlock: async () => grant?.release(),
      close: () => kv.close(),
    };
  },
  async leases(leader, onRenewal) {
    const kv = await connect(leader);
    const grant = async (): Promise<number> => {
      const lease = await kv.lease({ ttl: LEASE_TTL_MS });
      void lease.ended.then(() => onRenewal(false));
      await kv.set(`service/${lease.id}`, 'up', { lease });
      return lease.id;
    };
    return { grant: (length) => Promise.all(Array.from({ length }, grant)), close: () => kv.close() };
  },
};

export const CLIENTS: readonly LockClient[] = [ETCD, RESP, LIBRARY];
