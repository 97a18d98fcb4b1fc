/** Generates values for the schemas of the OpenAPI document. One value in twenty ignores its schema. */
import * as fc from 'fast-check';

export interface Schema {
  readonly type?: string;
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly Schema[];
  readonly properties?: Record<string, Schema>;
  readonly required?: string[];
  readonly items?: Schema;
  readonly minItems?: number;
  readonly minimum?: number;
  readonly maximum?: number;
}

const often = (
  arbitrary: fc.Arbitrary<unknown>,
  weight: number,
  other: fc.Arbitrary<unknown>,
): fc.Arbitrary<unknown> => fc.oneof({ arbitrary, weight }, other);

const word = often(
  fc.constantFrom('a', 'b', 'a/b', 'YQ==', '1', '-1', '', '__proto__'),
  3,
  fc.oneof(
    fc.string(),
    fc.string({ unit: 'binary' }),
    fc.constantFrom('..', '%', '\0\r\n', '\ud83d', 'x'.repeat(3000)),
  ),
);
const ARITIES = {
  GET: 1,
  SET: 2,
  INCR: 1,
  DEL: 1,
  RPUSH: 2,
  BLPOP: 2,
  HSET: 3,
  SADD: 2,
  ZADD: 3,
  XADD: 4,
  'BF.ADD': 2,
  PEXPIRE: 2,
  RENAME: 2,
  EVAL: 2,
  SCAN: 1,
  PUBLISH: 2,
  PING: 0,
  MULTI: 0,
  FLUSHALL: 0,
};
const command = fc
  .constantFrom(...Object.entries(ARITIES))
  .chain(([name, count]) => fc.tuple(fc.constant(name), ...Array.from({ length: count }, () => word)));
const tag = fc.oneof(
  fc.constantFrom('*', 'W/"1", "2"'),
  fc.nat().map((version) => `"${version}"`),
);
const eventId = fc.oneof(fc.constantFrom('none', '2.1', '2@x'), fc.nat(100_000));

/** Generators for parameters with a specific syntax, which random strings would almost never match. */
const BY_NAME: Record<string, fc.Arbitrary<unknown>> = {
  'if-match': tag,
  'if-none-match': tag,
  'if-range': tag,
  range: fc.stringMatching(/^bytes=\d?-\d{0,2}$/),
  after: eventId,
  'last-event-id': eventId,
  cursor: fc.stringMatching(/^k\w{0,4}(\.\d\.\w\.\d)?$/),
  'idempotency-key': fc.uuid(),
};

export function valuesOf(schema: Schema, name = ''): fc.Arbitrary<unknown> {
  return often(BY_NAME[name] ?? fitting(schema), 19, fc.oneof(word, fc.jsonValue({ maxDepth: 2 })));
}

function fitting({
  type,
  enum: choices,
  anyOf,
  properties = {},
  required = [],
  items = {},
  minItems,
  minimum = 0,
  maximum = 9,
}: Schema): fc.Arbitrary<unknown> {
  if (choices !== undefined) return fc.constantFrom(...choices);
  if (anyOf !== undefined) return often(fitting(anyOf[0]!), 4, fc.oneof(...anyOf.map(fitting)));
  if (type === 'boolean') return fc.boolean();
  if (type === 'integer' || type === 'number')
    return fc.oneof(fc.nat(9), fc.constantFrom(minimum, maximum, maximum + 1));
  if (type === 'array') {
    const list = fc.array(valuesOf(items), { maxLength: 3 });
    return minItems === 1 ? often(command, 19, list) : list;
  }
  if (type !== 'object') return word;
  const fields = Object.entries(properties).map(([name, schema]) => {
    const values = valuesOf(schema, name);
    return [name, required.includes(name) ? values : often(fc.constant(undefined), 2, values)];
  });
  return fc.record(Object.fromEntries(fields));
}
