/** `POST /v1/transaction`: conditions, and commands for either outcome, run atomically. */
import { type Call, mayWrite } from '../../store/command.ts';
import type { Comparison, Condition } from '../../store/commands/conditions.ts';
import { isPart } from '../../store/commands/part-conditions.ts';
import { FORMAT_OF } from '../../store/entry-format.ts';
import { hasKeys } from '../../store/key-specs.ts';
import { resolve } from '../commands/table.ts';
import { type Caller, checkSelect, rejectHttpRequest } from '../http/admission.ts';
import { HttpError, invalidRequest, PROBLEM_TYPE } from '../http/errors.ts';
import { bytesFrom } from '../http/json-bytes.ts';
import { errorIn, type ReplyError } from '../json/json-reply.ts';
import { strictObject, type Schema } from '../json/validation.ts';
import { type Outcome, runConditional } from './conditional.ts';
import { TOKEN } from './coordination.ts';
import type { Route } from './route.ts';
import {
  DATABASE,
  BYTES,
  COMMAND,
  having,
  IDEMPOTENCY,
  listOf,
  OF_WRITES,
  problems,
  text,
  VERSION,
} from './schemas.ts';

/** Maximum number of conditions, and of commands in each branch. */
const ITEMS_MAX = 10_000;
const NO_BASE64 = 'a field "base64" holds something that is not base64';

const WRITES_APPLIED = 'the writes were applied, because the upgrade is not finalized, but a read has failed';
const NO_PART_CONDITIONS = `conditions on an element or a lease need cluster version ${FORMAT_OF.partConditions}; finalize the upgrade`;
const CLIENT_ACCEPTS = `application/json, ${PROBLEM_TYPE}`;
/** The fields of a condition that name the element whose value it compares. */
const ELEMENTS = ['field', 'index', 'member', 'path'] as const;
const MODES = ['atomic', 'preview', 'redis'] as const;
type Mode = (typeof MODES)[number];

interface GivenCondition {
  readonly key?: unknown;
  readonly lock?: unknown;
  readonly token?: number;
  readonly createVersion?: number;
  readonly exists?: boolean;
  readonly version?: number;
  readonly value?: unknown;
  readonly compare?: Comparison;
  readonly field?: unknown;
  readonly index?: number;
  readonly member?: unknown;
  readonly path?: unknown;
  readonly lease?: number;
}

type Body = { readonly if?: readonly GivenCondition[]; readonly mode?: Mode } & Partial<
  Record<'then' | 'else', readonly unknown[][]>
>;

const OF_KEY = strictObject(
  {
    key: BYTES,
    exists: { type: 'boolean' },
    version: VERSION,
    createVersion: { ...VERSION, description: 'The version that created the key; 0 for a missing key.' },
    lease: { type: 'integer', minimum: 0, description: 'The lease of an existing key; 0 for none.' },
    value: BYTES,
    field: BYTES,
    index: { type: 'integer', minimum: 0 },
    member: BYTES,
    path: BYTES,
    compare: {
      ...text(
        'How the version or value of the key compares with the given one; = if missing. Values are compared as bytes. If the key holds no string, every comparison of its value is false.',
      ),
      enum: ['=', '!=', '<', '>'],
    },
  },
  ['key'],
);
const CONDITION: Schema = { anyOf: [OF_KEY, strictObject({ lock: BYTES, token: TOKEN }, ['lock', 'token'])] };

function some(items: Schema, description: string, example: unknown): Schema {
  const title = items === CONDITION ? 'conditions' : 'commands';
  return { ...listOf(items), title, maxItems: ITEMS_MAX, description, examples: [[example]] };
}

export const transactionRoute: Route = {
  method: 'POST',
  url: '/v1/transaction',
  numberArguments: true,
  schema: {
    operationId: 'runTransaction',
    summary: 'Run commands if conditions hold, and others if not',
    querystring: strictObject({ db: DATABASE }),
    headers: having(IDEMPOTENCY, []),
    body: strictObject({
      if: some(
        CONDITION,
        'Each has a key and one of exists, version, createVersion, lease and value; or a lock and the token that it is held with. With field, index, member or path, the value is that of a field of a hash or an element of a list, a score in a sorted set, or the only match in a JSON document.',
        {
          key: 'lock',
          exists: false,
        },
      ),
      // oxlint-disable-next-line unicorn/no-thenable -- no function, so `await` leaves it alone
      then: some(COMMAND, 'Run if all conditions hold.', ['SET', 'lock', 'mine', 'EX', '10']),
      else: some(COMMAND, 'Run if one does not.', ['GET', 'lock']),
      mode: {
        ...text(
          'atomic, the default: if a command fails, nothing is applied, and the response is its error. preview: the same, but writes are always undone. redis: as in MULTI, the other commands still take effect.',
        ),
        enum: MODES,
      },
    }),
    response: {
      200: {
        description: 'One branch was run.',
        ...having({
          succeeded: { type: 'boolean', description: 'Whether all conditions held, and no command failed.' },
          branch: { ...text('The commands that were run.'), enum: ['then', 'else'] },
          results: { ...listOf({}), description: 'The reply of each command of the branch.' },
          versions: {
            ...listOf(VERSION),
            description: 'For each condition, the version of its key afterwards.',
          },
        }),
      },
      ...problems([404, 412, ...OF_WRITES]),
    },
  },
  async serve(caller) {
    const body = caller.request.body as Body;
    const conditions = (body.if ?? []).map(conditionOf);
    if (caller.engine.store.format < FORMAT_OF.partConditions && conditions.some(({ of }) => isPart(of)))
      throw new HttpError(409, 'version', NO_PART_CONDITIONS);
    const { mode = 'atomic' } = body;
    const ifMet = (body.then ?? []).map((items) => callFrom(caller, items));
    const otherwise = (body.else ?? []).map((items) => callFrom(caller, items));
    const outcome = await runConditional(caller, {
      conditions,
      mode: mode === 'redis' ? undefined : mode,
      ifMet,
      otherwise,
      keys: conditions.map(({ key }) => key),
    });
    const { isMet, results, versions } = outcome;
    const calls = isMet ? ifMet : otherwise;
    const hasFailed =
      results.some((result) => errorIn(result) !== undefined) && !isProbe(caller, calls, mode);
    if (hasFailed && mode !== 'redis') throw failureOf(outcome, calls, mode);
    return { succeeded: isMet && !hasFailed, branch: isMet ? 'then' : 'else', results, versions };
  },
};

/**
 * Whether `connect()`, which sends both these headers, only looks at keys. It expects errors there, as from
 * GET of a key whose type it does not know, and in release 0.11.0 takes any other response for a conflict.
 */
function isProbe({ request: { headers } }: Caller, calls: readonly Call[], mode: Mode): boolean {
  if (headers['kvorum-replies'] !== 'typed' || headers.accept !== CLIENT_ACCEPTS) return false;
  return mode === 'preview' || (mode === 'atomic' && !calls.some(mayWrite));
}

/** Returns the error of the first command that has failed. `calls`: those of the branch that was run. */
function failureOf(
  { isMet, results, reportsRollback }: Outcome,
  calls: readonly Call[],
  mode: Mode,
): HttpError {
  const errors = results.map(errorIn);
  const index = errors.findIndex((error) => error !== undefined);
  const { code, message } = errors[index] as ReplyError;
  const hasFailedWrite = calls.some(({ command }, at) => command.write && errors[at] !== undefined);
  // Until the upgrade is finalized, a failed read undoes nothing.
  const applied = mode === 'atomic' && !reportsRollback && !hasFailedWrite && calls.some(mayWrite);
  const detail = applied ? `${WRITES_APPLIED}: ${message}` : message;
  return HttpError.of(
    { code, message: detail },
    { branch: isMet ? 'then' : 'else', index, applied, results },
  );
}

function conditionOf(given: GivenCondition, at: number): Condition {
  const { exists, version, createVersion, lease, value, compare, lock, token } = given;
  if (lock !== undefined)
    return { key: bytesFrom(lock, NO_BASE64), of: 'token', comparison: '=', operands: [String(token)] };
  const key = bytesFrom(given.key, NO_BASE64);
  const subjects = [exists, version, createVersion, lease, value].filter((field) => field !== undefined);
  const comparison = compare ?? '=';
  const [element, another] = ELEMENTS.filter((field) => given[field] !== undefined);
  if (element !== undefined) {
    if (value === undefined || subjects.length > 1 || another !== undefined || comparison !== '=')
      throw invalidRequest(
        `body/if/${at} has ${element}, so it needs key and value, and allows no other property`,
      );
    const name = element === 'index' ? String(given.index) : given[element];
    const operands = [name, value].map((operand) => bytesFrom(operand, NO_BASE64));
    return { key, of: element, comparison, operands };
  }
  if (subjects.length !== 1)
    throw invalidRequest(
      `body/if/${at} must have exactly one of exists, version, createVersion, lease and value`,
    );
  if (version !== undefined) return { key, of: 'version', comparison, operands: [String(version)] };
  if (createVersion !== undefined)
    return { key, of: 'createVersion', comparison, operands: [String(createVersion)] };
  if (value !== undefined) return { key, of: 'value', comparison, operands: [bytesFrom(value, NO_BASE64)] };
  if (compare !== undefined)
    throw invalidRequest(
      `body/if/${at} has compare, which is valid only with version, createVersion or value`,
    );
  if (lease !== undefined) return { key, of: 'lease', comparison, operands: [String(lease)] };
  return { key, of: 'version', comparison: exists === true ? '!=' : '=', operands: ['0'] };
}

function callFrom(caller: Caller, items: readonly unknown[]): Call {
  const args = items.map((item) => bytesFrom(item, NO_BASE64));
  const call = transactionCallOf(caller, args);
  const { mode } = caller.request.body as Body;
  if (mode === 'preview' && (!hasKeys(call.command) || call.command.runsScripts === true))
    throw invalidRequest(
      `the mode ${mode} takes only commands on keys, and no scripts: ${call.command.name}`,
    );
  return call;
}

/** Rejects the request unless the command may be part of a transaction. */
export function transactionCallOf(caller: Caller, args: readonly string[]): Call {
  const command = resolve(args);
  if (typeof command === 'string') rejectHttpRequest(caller, command);
  checkSelect(caller, command, args);
  if (command.kind === 'pure') return { command: command.call, args };
  if (command.kind === 'data' && !command.flags.includes('no_multi')) return { command, args };
  return rejectHttpRequest(caller, `ERR '${command.name}' can't be part of a transaction over HTTP`);
}
