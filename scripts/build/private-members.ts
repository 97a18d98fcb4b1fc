/**
 * Compiles `#name` to the ordinary property `$name` in the classes on the path of a request. V8 calls a
 * generic stub for each store to a private field until a function reaches its last optimizing tier, and calls
 * into C++ for each use of a private getter even then.
 *
 * These properties are enumerable, so instances of these classes must not be serialized or logged. The
 * library is not compiled this way, because applications can reach its objects.
 */
import type { Plugin } from 'rolldown';
import { type ESTree, parseSync, Visitor } from 'rolldown/utils';

/** Their subfolders are not included. */
const FOLDERS = [
  'gateway',
  'memory',
  'store',
  'transport',
  'wal',
  ...['base', 'encoding', 'keyspace', 'replicated', 'types'].map((name) => `store/${name}`),
  ...['abandonment', 'activity', 'clients', 'engine', 'links', 'resp', 'routing', 'sockets', 'watch'].map(
    (name) => `server/${name}`,
  ),
  ...['batching', 'blocking', 'slices'].map((name) => `server/engine/${name}`),
];

export const privateMembers: Plugin = {
  name: 'private-members',
  transform: {
    filter: { id: new RegExp(`/src/(?:${FOLDERS.join('|')})/[^/]+\\.ts$`), code: '.#' },
    // The replacement moves no lines, so the source map stays valid.
    handler: (code, id) => ({ code: withoutPrivateMembers(id, code), map: null }),
  },
};

export function withoutPrivateMembers(file: string, code: string): string {
  /** For each enclosing class: the new names of its private members. */
  const scopes: Map<string, string>[] = [];
  const brandChecks = new Set<number>();
  let [result, copied] = ['', 0];
  const enter = ({ id, superClass, body, start }: ESTree.Class): void => {
    // A subclass may reuse a private name of its superclass.
    const suffix = superClass === null ? '' : `$${id?.name ?? start}`;
    const names = body.body.flatMap((member) =>
      'key' in member && member.key.type === 'PrivateIdentifier' ? [member.key.name] : [],
    );
    scopes.push(new Map(names.map((name) => [name, `$${name}${suffix}`])));
  };
  const exit = (): void => void scopes.pop();
  new Visitor({
    ClassDeclaration: enter,
    ClassExpression: enter,
    'ClassDeclaration:exit': exit,
    'ClassExpression:exit': exit,
    BinaryExpression({ left }: ESTree.BinaryExpression | ESTree.PrivateInExpression) {
      if (left.type === 'PrivateIdentifier') brandChecks.add(left.start);
    },
    PrivateIdentifier({ name, start, end }) {
      const property = scopes.findLast((scope) => scope.has(name))?.get(name);
      if (property === undefined) throw new Error(`${file}: no class declares #${name}`);
      result += code.slice(copied, start) + (brandChecks.has(start) ? `'${property}'` : property);
      copied = end;
    },
  }).visit(parseSync(file, code).program);
  return result + code.slice(copied);
}
