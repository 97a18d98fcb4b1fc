import { expect, test } from 'vitest';
import { parsePlan } from './plan-file.ts';

const PLAN =
  '{"id":"a","port":6380,"tlsNames":[],"nodes":[{"name":"n1","host":"a"},{"name":"n2","host":"b"}]}';

test.each([
  [',"host":"b"', '', 'node 2 needs the field "host"'],
  ['"b"', '7', 'node 2 needs the field "host", as a string'],
  ['"b"', '"b","port":7000', 'the field "port" of node 2 is not known'],
  ['},{', ',', 'the field "name" is repeated'],
  [']}', '],"port":7000}', 'the field "port" is repeated'],
  ['[]', '"kv.test"', 'the cluster needs the field "tlsNames", as a list'],
  ['"id"', '"host":"a","id"', 'the field "host" of the cluster is not known'],
])('a plan with %s replaced by %j is rejected', (from, to, message) => {
  expect(parsePlan(PLAN).nodes).toHaveLength(2);
  expect(() => parsePlan(PLAN.replace(from, to))).toThrow(message);
});
