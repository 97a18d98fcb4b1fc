/**
 * A minimal etcd client, with the protobuf messages it needs written by hand. Each client has one connection,
 * with as many concurrent calls as the pipeline is deep.
 */
import type { TlsLogin } from './dial.ts';
import { GrpcConnection } from './grpc.ts';
import type { Connection } from './load.ts';
import { keyOf, NUMBER, valueOf, type Workload, writeDigits } from './workloads.ts';

const PUT = '/etcdserverpb.KV/Put';
/** Linearizable unless the request asks for `serializable`. */
const RANGE = '/etcdserverpb.KV/Range';
const TXN = '/etcdserverpb.KV/Txn';
const STATUS = '/etcdserverpb.Maintenance/Status';

/** Maximum number of operations per transaction that etcd accepts by default. */
const TXN_OPERATIONS_MAX = 128;
/** Maximum bytes of values per transaction; etcd accepts requests of up to 1.5 MiB. */
const TXN_BYTES_MAX = 2 ** 20;

// --- Protobuf ----------------------------------------------------------------------------------------------

export function varint(value: number): Buffer {
  const bytes: number[] = [];
  let rest = value;
  for (; rest > 0x7f; rest = Math.floor(rest / 128)) bytes.push((rest % 128) | 0x80);
  bytes.push(rest);
  return Buffer.from(bytes);
}

/** A length-delimited field: bytes, a string or a message. */
export function field(number: number, content: Buffer | string): Buffer {
  const bytes = typeof content === 'string' ? Buffer.from(content, 'latin1') : content;
  return Buffer.concat([varint(number * 8 + 2), varint(bytes.length), bytes]);
}

const putRequest = (workload: Workload, seed: number): Buffer =>
  Buffer.concat([field(1, keyOf(workload)), field(2, valueOf(seed, workload.valueBytes))]);

/** Returns a copy of a request, for the key with this number. */
function numbered(template: Buffer, number: number): Buffer {
  const request = Buffer.from(template);
  writeDigits(request, template.indexOf(NUMBER), number);
  return request;
}

/**
 * The fields of a message, in order: bytes of a varint as hex (ids have 64 bits), or a length-delimited
 * content.
 */
export function* fields(message: Buffer): Generator<{ number: number; value: string | Buffer }> {
  let at = 0;
  const varintBytes = (): Buffer => {
    const start = at;
    while (((message[at] ?? 0) & 0x80) !== 0) at += 1;
    at += 1;
    return message.subarray(start, at);
  };
  const toNumber = (bytes: Buffer): number => bytes.reduceRight((sum, byte) => sum * 128 + (byte & 0x7f), 0);
  while (at < message.length) {
    const tag = toNumber(varintBytes());
    if (tag % 8 === 0) yield { number: Math.floor(tag / 8), value: varintBytes().toString('hex') };
    else if (tag % 8 === 2) {
      const length = toNumber(varintBytes());
      yield { number: Math.floor(tag / 8), value: message.subarray(at, at + length) };
      at += length;
    } else throw new Error(`unexpected wire type ${tag % 8} from etcd`);
  }
}

// --- Calls -------------------------------------------------------------------------------------------------

export function callOnce(connection: GrpcConnection, request: Buffer): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    connection.call([request], (reply) => {
      if (reply instanceof Error) reject(reply);
      else resolve(reply);
    });
  });
}

/** SET and GET only. */
export async function connectEtcd(
  host: string,
  port: number,
  workload: Workload,
  client: number,
  login?: TlsLogin,
): Promise<Connection> {
  const { verb, valueBytes } = workload;
  const template = verb === 'SET' ? putRequest(workload, client) : field(1, keyOf(workload));
  const connection = await GrpcConnection.open(host, port, verb === 'SET' ? PUT : RANGE, login);
  return {
    send(nextKey, count, done): void {
      const requests = Array.from({ length: count }, () => numbered(template, nextKey()));
      let open = count;
      let failed: Error | undefined;
      connection.call(requests, (reply) => {
        if (reply instanceof Error) failed = reply;
        else if (verb === 'GET' && reply.length < valueBytes) failed = new Error('etcd did not find a key');
        open -= 1;
        if (open === 0) done(failed);
      });
    },
    close: () => connection.close(),
  };
}

/** Writes every key once, in transactions, because single puts would take half a minute. */
export async function fillEtcd(host: string, port: number, workload: Workload): Promise<void> {
  // TxnRequest.success is field 2, RequestOp.request_put is field 2.
  const put = field(2, field(2, putRequest(workload, 0)));
  const step = Math.min(TXN_OPERATIONS_MAX, Math.floor(TXN_BYTES_MAX / workload.valueBytes));
  const connection = await GrpcConnection.open(host, port, TXN);
  try {
    for (let first = 0; first < workload.keys; first += step) {
      const length = Math.min(step, workload.keys - first);
      const puts = Array.from({ length }, (_, at) => numbered(put, first + at));
      await callOnce(connection, Buffer.concat(puts));
    }
  } finally {
    connection.close();
  }
}

/** Whether the node is currently the leader. Rejects while the node is not up. */
export async function leadsEtcd(host: string, port: number): Promise<boolean> {
  const connection = await GrpcConnection.open(host, port, STATUS);
  try {
    const status = await callOnce(connection, Buffer.alloc(0));
    // StatusResponse: header = 1, leader = 4. ResponseHeader: member_id = 2.
    const all = [...fields(status)];
    const header = all.find(({ number }) => number === 1)?.value;
    const leader = all.find(({ number }) => number === 4)?.value;
    if (!(header instanceof Buffer) || leader === undefined) return false;
    return [...fields(header)].some(({ number, value }) => number === 2 && value === leader);
  } finally {
    connection.close();
  }
}
