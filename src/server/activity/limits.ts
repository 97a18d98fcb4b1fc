/**
 * The table of the limits at which a node rejects or stops a request, or closes a connection.
 *
 * A limit is recognized by its error reply, because that is all that reaches the client's node from a leader,
 * another shard or an older release. Replayed entries have no client, and so never count. Errors that a
 * failover or a migration causes, such as `CLUSTERDOWN` and `TRYAGAIN`, are not limits.
 */
import { isRedisOnly } from '../../store/acl/redis-only.ts';
import { SUBSCRIBERS_UNKNOWN } from '../../store/errors.ts';
import { CROSS_SLOT } from '../../store/slots/footprint.ts';
import { errorCodeOf, type ErrorReply, ERRORS, errorText } from '../errors.ts';

export type LimitCause =
  | 'request_size'
  | 'request_memory'
  | 'data_limit'
  | 'disk_full'
  | 'request_steps'
  | 'script_steps'
  | 'script_compute'
  | 'script_memory'
  | 'script_queue'
  | 'script_subscribers'
  | 'watch_history'
  | 'proxy_timeout'
  | 'busy'
  | 'client_memory'
  | 'unread_output'
  | 'reply_size'
  | 'max_clients'
  | 'http_connections'
  | 'login_queue'
  | 'cross_slot'
  | 'needs_one_shard'
  | 'cluster_version'
  | 'not_in_script'
  | 'not_in_transaction'
  | 'unsupported'
  | 'missing_module'
  | 'fixed_limit';

interface Limit {
  readonly summary: string;
  readonly remedy: string;
  /** Clients routinely try this and then fall back, so `kvorum doctor` reports it without a warning. */
  readonly isOftenProbed?: true;
  /**
   * How its error replies begin; over HTTP, the code and the message. Only this part is logged, so it must
   * end before any key or value. For the words in braces, see {@link PLACEHOLDERS}.
   */
  readonly errors: readonly (ErrorReply | string)[];
}

export const LIMITS: Readonly<Record<LimitCause, Limit>> = {
  request_size: {
    summary: 'a request or transaction is too large',
    remedy: 'raise --max-request-bytes on all nodes (up to 128mb), or send less at a time',
    errors: [
      'ERR Protocol error: request longer than {n} bytes',
      ERRORS.transactionTooLarge,
      'failed Request body is too large: send at most {n} bytes',
    ],
  },
  request_memory: {
    summary: 'a request or script needs more memory than is free',
    remedy: 'do less in one request, or give all nodes a larger --memory',
    errors: [
      'OOM the request needs more than the {n} bytes of memory that are free for it',
      'OOM the request makes the data grow to {n} bytes, and there is room for {n}',
      ERRORS.requestTooLarge,
      ERRORS.userTooLarge,
      'failed the body has {n} values, more than {n}',
    ],
  },
  data_limit: {
    summary: 'the memory for data is full',
    remedy: 'delete keys, raise maxmemory or --memory, or set a maxmemory-policy that evicts keys',
    errors: [ERRORS.outOfMemory],
  },
  disk_full: {
    summary: 'a disk is too full for writes',
    remedy: 'free space on the nodes that kvorum status names, or delete keys',
    errors: [ERRORS.diskFull],
  },
  request_steps: {
    summary: 'a request takes too many steps',
    remedy: 'raise request-step-limit with CONFIG SET, or do less in one request',
    errors: ['ERR the request was stopped after {n} steps'],
  },
  script_steps: {
    summary: 'a script takes too many steps',
    remedy: 'fix the script if it loops; otherwise split it, or raise script-step-limit with CONFIG SET',
    errors: ['ERR script: {name} was stopped after {n} steps'],
  },
  script_compute: {
    summary: 'a script takes too many steps outside of commands',
    remedy: 'fix the script if it loops; otherwise split it, or raise script-compute-limit with CONFIG SET',
    errors: ['ERR script: {name} was stopped: it took more than {n} steps outside of commands'],
  },
  script_memory: {
    summary: 'a script exceeds the fixed limit of the interpreter',
    remedy: 'do less in one call; below cluster version 12, finalize the upgrade',
    errors: ['ERR script: {name} was stopped: it needs more than {n} MB of memory'],
  },
  script_queue: {
    summary: 'a script is rejected because others took too many steps',
    remedy: 'find the slow scripts with SLOWLOG GET, and let clients retry',
    errors: ['BUSY other scripts sent at the same time took too many steps'],
  },
  script_subscribers: {
    summary: 'a script counts the subscribers of a name that it builds, and there are too many channels',
    remedy: 'pass the channel as an argument of the script, or give all nodes a larger --memory',
    errors: [SUBSCRIBERS_UNKNOWN],
  },
  watch_history: {
    summary: 'too many keys were removed or migrated while a missing key was watched',
    remedy: 'retry the transaction, send EXEC sooner after WATCH, or delete fewer keys at a time',
    errors: [],
  },
  proxy_timeout: {
    summary: 'the leader takes too long to reply to a forwarded request',
    remedy: 'find the slow request with SLOWLOG GET at the leader, and divide it or send it there',
    errors: [],
  },
  busy: {
    summary: 'too many requests are in flight',
    remedy: 'send fewer requests at a time, or spread them over more nodes, and let clients retry',
    errors: [
      ERRORS.busy,
      'BUSY pending requests already hold too many JSON values',
      'BUSY {n} requests wait for locks at this node',
      'BUSY this node has {n} watchers',
      'BUSY this node is sending {n} backups already',
    ],
  },
  client_memory: {
    summary: 'the memory for clients is full',
    remedy: 'give the node a larger --memory, or find the largest clients with CLIENT LIST',
    errors: [
      ERRORS.clientMemoryBusy,
      ERRORS.clientMemoryFull,
      { ...ERRORS.clientMemoryFull, code: 'BUSY' },
      ERRORS.noMemoryForConnection,
      'BUSY other long responses fill the memory for clients',
    ],
  },
  unread_output: {
    summary: 'a client has too many unread replies or messages',
    remedy: 'make the client read faster, or request or publish less at a time',
    errors: [],
  },
  reply_size: {
    summary: 'a reply is too long',
    remedy: 'read the data in parts, or with a Redis client at the leader of its shard',
    errors: [
      ERRORS.replyTooLong,
      ERRORS.crossShardReplyTooLong,
      'TOOLONG the request was run, but its reply takes more than {n} bytes as JSON',
      'TOOLONG the {name} takes {n} bytes unpacked, more than {n}',
      'TOOLONG {n} bytes are more than the {n} that can be fetched from another shard',
      'TOOLONG a key has {n} bytes, and this request supports at most {n}',
      'TOOLONG the names of these keys are too long to list',
    ],
  },
  max_clients: {
    summary: 'the node has too many connections',
    remedy: 'raise --max-clients and the limit on open files, or close unused connections',
    errors: [ERRORS.maxClients],
  },
  http_connections: {
    summary: 'the HTTP port has too many connections',
    remedy:
      'close unused connections, or raise --memory and the limit on open files (ulimit -n, LimitNOFILE)',
    errors: ['busy all connections are in use'],
  },
  login_queue: {
    summary: 'too many logins are queued',
    remedy: 'correct the password of the client that ACL LOG shows',
    errors: [ERRORS.tooManyLogins],
  },
  cluster_version: {
    summary: 'a request needs a newer cluster version',
    remedy: 'upgrade all nodes, then run kvorum cluster finalize',
    errors: [
      'ERR {name} needs version {n} of the cluster, which has {n}',
      'ERR DB index is out of range: a cluster of version {n} has only database 0',
      'ERR a script may add {n} bytes of memory as JSON',
      ERRORS.crossSlotNotFinalized,
      'version this route needs cluster version {n}',
    ],
  },
  cross_slot: {
    isOftenProbed: true,
    summary: 'a request has keys in several slots',
    remedy:
      'give the keys one hash tag, and declare the keys of scripts; kvorum shard check lists such requests',
    errors: [
      CROSS_SLOT,
      'ERR Script attempted to access keys that do not hash to the same slot',
      'ERR Script attempted to access a non local key in a cluster node',
      'ERR only requests that have keys and do not block can run across shards',
    ],
  },
  needs_one_shard: {
    summary: 'a request does not work with several shards',
    remedy: 'change the request as docs/operations/shards.md describes, or use a cluster of one shard',
    errors: [
      ERRORS.commonInTransaction,
      ERRORS.allShardsInTransaction,
      "ERR '{name}' covers all shards, and a script runs in one",
      "ERR '{name}' is not allowed in a transaction across shards",
      'ERR SWAPDB is not allowed in a cluster of several shards',
      'ERR a proxy does not learn of changes in other shards',
      'ERR SYNC at a proxy would return only one of the shards',
    ],
  },
  not_in_script: {
    summary: 'a script calls a command that scripts may not use',
    remedy: 'send the command outside of the script: see docs/guides/scripting.md',
    errors: ['ERR This Redis command is not allowed from script'],
  },
  not_in_transaction: {
    summary: 'a transaction has a command that must run alone',
    remedy: 'send the command before MULTI or after EXEC',
    errors: [ERRORS.notInTransaction],
  },
  unsupported: {
    isOftenProbed: true,
    summary: 'a command or option is not supported',
    remedy: 'see the error reply, and docs/reference/commands.md',
    errors: [
      'ERR {COMMAND} is not supported: ',
      'ERR XADD with {COMMAND} is not supported: ',
      'ERR SYNC is not supported for replicas',
      'ERR Unknown option or number of arguments for CONFIG SET',
      'ERR REPLICAOF not allowed in cluster mode',
      'ERR scripts run on all nodes at once and cannot be debugged there',
      'ERR WAITAOF cannot be used with numlocal on a node that does not lead',
    ],
  },
  missing_module: {
    // A library that needs a module often begins with the same command as one that only looks for it.
    isOftenProbed: true,
    summary: 'a command needs a Redis module or data type that kvorum lacks',
    remedy:
      'if the application fails, turn off its feature that uses the command, or keep that data in Redis',
    errors: [],
  },
  fixed_limit: {
    summary: 'a request exceeds a limit that no setting raises',
    remedy: 'simplify or divide the request: see docs/reference/limits.md',
    errors: [
      'ERR script: {name} was stopped: {name}',
      'ERR Error compiling script (new function): the code was stopped',
      'ERR Error registering functions: ERR the code was stopped',
      'ERR Error registering functions: ERR FUNCTION LOAD timeout',
      'ERR all libraries together may have {n} bytes',
      'ERR the pattern takes more than {n} comparisons',
      'ERR the polygon has {n} vertices, and {n} are allowed',
      'ERR the dump could have more than {n} bytes',
      'ERR the JSON would take more than {n} bytes of memory',
      'ERR the JSON command takes more than {n} steps',
      'ERR the JSON command needs more than {n} bytes',
      'ERR the copies of the JSON value would take more than {n} bytes',
      'ERR the JSON reply would take more than {n} bytes',
      'ERR the JSON path has {n} bytes, more than {n}',
      'ERR the pattern has {n} bytes, more than {n}',
      'ERR recursion limit exceeded: a JSON document may be {n} levels deep',
      'ERR the Sentinel port allows {n} {name} of up to {n} bytes',
      'ERR the Sentinel port accepts {n} bytes of requests',
      'invalid the request has {n} {name}; send {name} at a time',
      'ERR there are already {n} leases',
      'ERR lease {n} would have more than {n} keys',
      'ERR lease {n} already holds or waits for {n} locks',
      'ERR the lock already has {n} waiters',
    ],
  },
};

export const LIMIT_CAUSES = Object.keys(LIMITS) as readonly LimitCause[];

export interface LimitHit {
  readonly cause: LimitCause;
  /** What happened, without keys or values. */
  readonly detail: string;
}

/** Any other placeholder is a {@link NAME}. None matches the quotes around a client's arguments. */
const PLACEHOLDERS: Readonly<Record<string, string>> = {
  n: String.raw`\d{1,20}(?:\.\d{1,20})?`,
  COMMAND: '[A-Z -]{1,40}',
};
const NAME = String.raw`[\w|. -]{1,256}`;

function patternOf(template: string): RegExp {
  const literal = template.replaceAll(/[$()*+.?[\\\]^|]/g, String.raw`\$&`);
  return new RegExp(`^${literal.replaceAll(/\{(\w+)\}/g, (_, name: string) => PLACEHOLDERS[name] ?? NAME)}`);
}

/** In the order of the table, where a text precedes any other that is its prefix. */
const PATTERNS_BY_CODE = Map.groupBy(
  LIMIT_CAUSES.flatMap((cause) =>
    LIMITS[cause].errors.map((error) => {
      const template = typeof error === 'string' ? error : errorText(error);
      return { cause, code: errorCodeOf(template), pattern: patternOf(template) };
    }),
  ),
  ({ code }) => code,
);

const UNKNOWN_COMMAND = /^ERR unknown command '([\w.]{1,40})'/;

/** The reply is that for any unknown command, because libraries that look for a module depend on it. */
function missingModuleOf(error: string): LimitHit | null {
  const [detail = '', name = ''] = UNKNOWN_COMMAND.exec(error) ?? [];
  return isRedisOnly(name.toLowerCase()) ? { cause: 'missing_module', detail } : null;
}

/** Returns the limit that an error reply reports, or null for any other error. */
export function limitOf(error: string): LimitHit | null {
  const patterns = PATTERNS_BY_CODE.get(errorCodeOf(error));
  if (patterns === undefined) return null;
  for (const { cause, pattern } of patterns) {
    const match = pattern.exec(error);
    if (match !== null) return { cause, detail: match[0] };
  }
  return missingModuleOf(error);
}
