/**
 * `kvorum init` writes a folder for the operator, and one for each node.
 *
 * The operator's folder has the only copy of the plan (`plan.ts`), the settings, the secrets and the CA.
 * Every run generates the other files from these (`generate.ts`), and so does `kvorum apply`.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import { resolve } from 'node:path';
import { isUrl } from '../../backup/location.ts';
import { CliError } from '../../common/cli-error.ts';
import { readFlag, readPath } from '../../server/config/values.ts';
import { throwCliError } from '../system-error.ts';
import { type JsonFlag, note, print } from '../visible.ts';
import { addBackupKey } from './backup-key.ts';
import { newAuthority } from './certificates.ts';
import { valueIn } from './directives.ts';
import { Folder } from './folder.ts';
import { editNotes, generateAll } from './generate.ts';
import { GITIGNORE, PLAN_FILE, SETTINGS_FILE } from './layout.ts';
import { type Action, adviceFor, adviceOnBackupKey, remainingCommands } from './next-steps.ts';
import { protectSecrets } from './permissions.ts';
import { checkedPlan, type Machine, type Plan, readBackupLocation } from './plan.ts';
import { rebuild } from './rebuild.ts';
import { openPlan } from './take-over.ts';
import { SECRET_FILES, sharedSettings } from './templates.ts';

export interface InitFlags extends JsonFlag {
  readonly dir: string;
  readonly port: string;
  readonly backupTo: string;
  readonly tlsName?: readonly string[];
  readonly add?: true;
  readonly renew?: true;
  readonly rebuild?: true;
  readonly newBackupKey?: true;
}

const SECRET_BYTES = 24;
const ACTION_FLAGS = ['add', 'renew', 'rebuild'] as const;

/** `setsUp`: whether an option was given that only a new cluster has. */
export function init(addresses: readonly string[], flags: InitFlags, setsUp: boolean): Promise<void> {
  return writeFolders(addresses, flags, setsUp).catch(throwCliError);
}

async function writeFolders(addresses: readonly string[], flags: InitFlags, setsUp: boolean): Promise<void> {
  const folder = new Folder(readFlag('--dir', flags.dir, readPath));
  protectSecrets(folder.dir);
  const action = actionOf(addresses, flags, !setsUp && folder.find(PLAN_FILE) !== null);
  const before = await earlierPlan(action, folder, addresses, flags);
  const added = action === 'rebuild' ? [] : addresses;
  const plan = checkedPlan({
    ...before,
    tlsNames: [...before.tlsNames, ...(flags.tlsName ?? [])],
    nodes: withMachines(folder, before.nodes, added),
  });
  if (action === 'create' || flags.newBackupKey)
    await addBackupKey(folder, flags.newBackupKey ?? isUrl(flags.backupTo));
  generateAll(folder, plan, action === 'renew' ? action : 'init');
  await folder.write();
  for (const text of [...folder.notes, ...editNotes(folder)]) note(`kvorum: ${text}`);

  const nodes = plan.nodes.slice(-added.length);
  const commands = remainingCommands(action, flags.dir);
  const settings = folder.get(SETTINGS_FILE);
  const advice = adviceFor(action, plan, valueIn(settings, 'backup-to') ?? '');
  if (valueIn(settings, 'backup-encrypt-to') !== null)
    advice.push(...adviceOnBackupKey(action, flags.newBackupKey));
  const directory = resolve(flags.dir);
  print(flags, { directory, nodes, commands, advice }, [
    `Wrote the files of ${nodes.map(({ name }) => name).join(', ')} to ${directory}. Keep that directory safe: it holds all secrets. Next, run:`,
    '',
    ...commands.map((command) => `  ${command}`),
    '',
    ...advice,
  ]);
}

function actionOf(addresses: readonly string[], flags: InitFlags, mayGenerate: boolean): Action {
  const action = ACTION_FLAGS.find((name) => flags[name]) ?? 'create';
  const mistaken = ACTION_FLAGS.find((name) => name === addresses[0]);
  if (mistaken !== undefined) throw new CliError(`did you mean kvorum init --${mistaken}?`);
  if (action === 'renew' && addresses.length > 0)
    throw new CliError('--renew applies to all nodes; leave out the addresses');
  if (action === 'renew' || addresses.length > 0) return action;
  if (action === 'create' && mayGenerate) return 'generate';
  throw new CliError('specify the address of each machine, such as 10.0.0.1 10.0.0.2 10.0.0.3');
}

async function earlierPlan(
  action: Action,
  folder: Folder,
  addresses: readonly string[],
  flags: InitFlags,
): Promise<Plan> {
  if (action === 'generate' && folder.find('.gitignore') === null) {
    folder.set('.gitignore', GITIGNORE);
    folder.notes.push(
      `${folder.pathOf('.gitignore')} now keeps the secrets out of Git; empty it if you encrypt them`,
    );
  }
  if (action !== 'create' && action !== 'rebuild') return openPlan(folder);
  if (existsSync(folder.dir) && readdirSync(folder.dir).length > 0)
    throw new CliError(
      `${folder.dir} is not empty; use --add or --renew for the cluster in it, edit its operator/cluster.json, or choose another --dir`,
    );
  folder.set('.gitignore', GITIGNORE);
  return action === 'create' ? newCluster(folder, flags) : rebuild(folder, addresses);
}

/** Generates the settings, the secrets and the CA. Returns a plan without nodes. */
function newCluster(folder: Folder, { port, backupTo }: InitFlags): Plan {
  const plan = checkedPlan({ id: randomBytes(4).toString('hex'), port, tlsNames: [], nodes: [] });
  folder.set(SETTINGS_FILE, sharedSettings(readFlag('--backup-to', backupTo, readBackupLocation)));
  const { cert, key } = newAuthority(`kvorum CA ${plan.id}`);
  folder.set('operator/ca.crt', cert);
  folder.set('operator/ca.key', key);
  for (const name of SECRET_FILES)
    folder.set(`operator/${name}`, `${randomBytes(SECRET_BYTES).toString('hex')}\n`);
  return plan;
}

/** Gives each address the first name that neither a node nor a leftover folder has. */
function withMachines(folder: Folder, known: readonly Machine[], addresses: readonly string[]): Machine[] {
  const nodes = [...known];
  const isTaken = (name: string): boolean =>
    existsSync(folder.pathOf(name)) || nodes.some((node) => node.name === name);
  for (const host of addresses) {
    let number = 1;
    while (isTaken(`n${number}`)) number += 1;
    nodes.push({ name: `n${number}`, host });
  }
  return nodes;
}
