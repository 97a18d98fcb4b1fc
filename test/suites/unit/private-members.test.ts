import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { withoutPrivateMembers } from '../../../scripts/build/private-members.ts';

/** Its value shows whether each use has found the member of the right class. */
const PROGRAM = `
class Base {
  static #made = 0;
  #value = 'base';
  value = 'public';
  get #text() { return 'é#value ' + this.#value; }
  #isBase(other) { return #value in other; }
  describe() {
    const outer = this;
    const inner = new (class { #own = 1; read() { return [this.#own, outer?.#value]; } })();
    return [this.#text, this.value, this.#isBase(this), this.#isBase({}), ++Base.#made, inner.read()];
  }
}
class Middle extends Base { #value = 'middle'; describe() { return [super.describe(), this.#value]; } }
class Last extends Middle { #value = 'last'; describe() { return [super.describe(), this.#value]; } }
JSON.stringify(new Last().describe());
`;

test('a program has the same result without private members', () => {
  const compiled = withoutPrivateMembers('program.ts', PROGRAM);
  expect(compiled.match(/#\w+/g)).toEqual(['#value']);
  expect(compiled.split('\n')).toHaveLength(PROGRAM.split('\n').length);
  expect(runInNewContext(compiled)).toBe(runInNewContext(PROGRAM));
});
