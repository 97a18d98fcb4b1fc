/** `POST /v1/transaction`: conditions, and commands for either outcome, run atomically. */
import type { Call } from '../../store/command.ts';
import type { Comparison, Condition } from '../../store/commands/conditions.ts';
import { hasKeys } from '../../store/key-specs.ts';
import { resolve } from '../commands/table.ts';
import { type Caller, checkSelect, rejectHttpRequest } from '../http/admission.ts';
import { invalidRequest } from '../http/errors.ts';
import { bytesFrom } from '../http/json-bytes.ts';
import { strictObject, type Schema } from '../json/validation.ts';
import { type Conditional, runConditional } from './conditional.ts';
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

interface GivenCondition {
  readonly key?: unknown;
  readonly lock?: unknown;
  readonly token?: number;
  readonly createVersion?: number;
  readonly exists?: boolean;
  readonly version?: number;
  readonly value?: unknown;
  readonly compare?: Comparison;
}

type Body = { readonly if?: readonly GivenCondition[]; readonly mode?: Conditional['mode'] } & Partial<
  Record<'then' | 'else', readonly unknown[][]>
>;

const OF_KEY = strictObject(
  {
    key: BYTES,
    exists: { type: 'boolean' },
    version: VERSION,
    createVersion: { ...VERSION, description: 'The version that created the key; 0 for a missing key.' },
    value: BYTES,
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
        'Each has a key and one of exists, version, createVersion and value; or a lock and the token that it is held with.',
        {
          key: 'lock',
          exists: false,
        },
      ),
      // oxlint-disable-next-line unicorn/no-thenable -- no function, so `await` leaves it alone
      then: some(COMMAND, 'Run if all conditions hold.', ['SET', 'lock', 'mine', 'EX', '10']),
      else: some(COMMAND, 'Run if one does not.', ['GET', 'lock']),
      mode: {
        ...text('atomic: a write that fails undoes the others. preview: all writes are undone.'),
        enum: ['atomic', 'preview'],
      },
    }),
    response: {
      200: {
        description: 'One branch was run.',
        ...having({
          succeeded: { type: 'boolean', description: 'Whether all conditions held.' },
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
    const { succeeded, results, versions } = await runConditional(caller, {
      conditions,
      mode: body.mode,
      ifMet: (body.then ?? []).map((items) => callFrom(caller, items)),
      otherwise: (body.else ?? []).map((items) => callFrom(caller, items)),
      keys: conditions.map(({ key }) => key),
    });
    return { succeeded, results, versions };
  },
};

function conditionOf(given: GivenCondition, at: number): Condition {
  const { exists, version, createVersion, value, compare, lock, token } = given;
  if (lock !== undefined)
    return { key: bytesFrom(lock, NO_BASE64), of: 'token', comparison: '=', operands: [String(token)] };
  const key = bytesFrom(given.key, NO_BASE64);
  if ([exists, version, createVersion, value].filter((field) => field !== undefined).length !== 1)
    throw invalidRequest(`body/if/${at} must have exactly one of exists, version, createVersion and value`);
  const comparison = compare ?? '=';
  if (version !== undefined) return { key, of: 'version', comparison, operands: [String(version)] };
  if (createVersion !== undefined)
    return { key, of: 'createVersion', comparison, operands: [String(createVersion)] };
  if (value !== undefined) return { key, of: 'value', comparison, operands: [bytesFrom(value, NO_BASE64)] };
  if (compare !== undefined)
    throw invalidRequest(
      `body/if/${at} has compare, which is valid only with version, createVersion or value`,
    );
  return { key, of: 'version', comparison: exists === true ? '!=' : '=', operands: ['0'] };
}

function callFrom(caller: Caller, items: readonly unknown[]): Call {
  const args = items.map((item) => bytesFrom(item, NO_BASE64));
  const command = resolve(args);
  if (typeof command === 'string') rejectHttpRequest(caller, command);
  checkSelect(caller, command, args);
  const { mode } = caller.request.body as Body;
  if (mode !== undefined && (!hasKeys(command) || (command.kind === 'data' && command.runsScripts === true)))
    throw invalidRequest(`the mode ${mode} takes only commands on keys, and no scripts: ${command.name}`);
  if (command.kind === 'pure') return { command: command.call, args };
  if (command.kind === 'data' && !command.flags.includes('no_multi')) return { command, args };
  return rejectHttpRequest(caller, `ERR '${command.name}' can't be part of a transaction over HTTP`);
}
