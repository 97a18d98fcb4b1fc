/**
 * Keeps the secrets in the operator's folder from other users. Git does not keep the modes of directories,
 * and editors create files that everyone can read.
 */
import { chmodSync, existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { shellWord } from '../shell-word.ts';
import { note } from '../visible.ts';
import { PUBLIC_FILE } from './folder.ts';
import { PLAN_FILE } from './layout.ts';

const OF_OWNER = 0o700;
const OF_OTHERS = 0o077;
/** Git or `kvorum init` writes these again and again, and they need no more than their directory's mode. */
const WITHOUT_SECRETS = /^operator\/(?:[^/]+\.conf|cluster\.json|revision)$/;

/** Restricts the folder to its owner, or in a dry run only warns. Leaves any other directory alone. */
export function protectSecrets(dir: string, isDryRun = false): void {
  if (process.platform === 'win32' || !existsSync(join(dir, PLAN_FILE))) return;
  // The plan may be invalid, and does not list the nodes that were removed.
  const names = readdirSync(dir).filter(
    (name) => name === 'operator' || existsSync(join(dir, name, 'node.conf')),
  );
  const exposed = (): string[] =>
    names.filter((name) => isOpen(join(dir, name)) && secretsIn(dir, name).some(isOpen));
  const list = (some: readonly string[]): string => some.map((name) => shellWord(join(dir, name))).join(' ');
  const before = exposed();
  if (!isDryRun) for (const name of names) [join(dir, name), ...secretsIn(dir, name)].forEach(restrict);
  const after = exposed();
  if (after.length > 0) note(`kvorum: warning: other users can read secrets; run chmod go= ${list(after)}`);
  else if (before.length > 0)
    note(`kvorum: other users could read secrets in ${list(before)}; now only the owner can`);
}

/** The target of a symbolic link is not part of the folder. */
function secretsIn(dir: string, name: string): string[] {
  return readdirSync(join(dir, name), { withFileTypes: true })
    .flatMap((entry) => (entry.isFile() ? `${name}/${entry.name}` : []))
    .filter((file) => !PUBLIC_FILE.test(file) && !WITHOUT_SECRETS.test(file))
    .map((file) => join(dir, file));
}

function isOpen(path: string): boolean {
  return (statSync(path).mode & OF_OTHERS) !== 0;
}

function restrict(path: string): void {
  try {
    if (isOpen(path)) chmodSync(path, statSync(path).mode & OF_OWNER);
  } catch {
    // It is read-only, or belongs to another user. The warning covers it.
  }
}
