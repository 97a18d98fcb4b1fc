/** Generates the nodes' folders, `env` and `haproxy.cfg` from the sources in the operator's folder. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { resolve } from 'node:path';
import { messageOf } from '../../backup/errors.ts';
import { CommandError } from '../../common/command-error.ts';
import { toText, utf8Of } from '../../formats/text.ts';
import { COPIED_FILES, digestOfFiles } from '../../server/config/generated.ts';
import { certificatesIn, newKey, nodeCertificate, type Pair } from './certificates.ts';
import { directivesIn } from './directives.ts';
import type { Folder } from './folder.ts';
import { checkedPlan, type Machine, type Plan } from './plan.ts';
import {
  generatedSettings,
  haproxyConfig,
  installScript,
  nodeSettings,
  OPTIONAL_FILES,
  operatorEnvironment,
  SECRET_FILES,
  systemdUnit,
} from './templates.ts';

export const PLAN_FILE = 'operator/cluster.json';
export const SETTINGS_FILE = 'operator/kvorum.conf';
export const HAPROXY_FILE = 'operator/haproxy.cfg';
/** Clients use these names for a load balancer on their own machine, or for an SSH tunnel. */
export const LOOPBACK_NAMES: readonly string[] = ['localhost', '127.0.0.1'];

/** Only release 0.7.0 wrote `backupTo`. */
const PLAN_FIELDS: readonly string[] = ['id', 'port', 'tlsNames', 'nodes', 'name', 'host', 'backupTo'];

/** The contents of a node's files, by name. */
export type NodeFiles = Readonly<Partial<Record<string, string>>>;

export function savedPlan(folder: Folder): Plan {
  const text = folder.get(PLAN_FILE);
  try {
    const saved = JSON.parse(text) as Plan;
    const fields = [saved, ...saved.nodes].flatMap((each) => Object.keys(each));
    const unknown = fields.find((field) => !PLAN_FIELDS.includes(field));
    if (unknown !== undefined) throw new CommandError(`the field "${unknown}" is not known; remove it`);
    return checkedPlan(saved);
  } catch (error) {
    throw new CommandError(`${folder.pathOf(PLAN_FILE)} is invalid: ${messageOf(error)}`);
  }
}

/** `renews`: whether certificates are issued even if they still fit. */
export function generateAll(folder: Folder, plan: Plan, renews = false): void {
  for (const node of plan.nodes) {
    const files = derivedFiles(folder, plan, node);
    for (const name of new Set([...Object.keys(files), ...OPTIONAL_FILES]))
      folder.generate(`${node.name}/${name}`, files[name] ?? null);
    provideCertificate(folder, plan, node, renews);
  }
  const environment = utf8Of(operatorEnvironment(plan, resolve(folder.dir, 'operator')));
  for (const [name, text] of [
    [HAPROXY_FILE, haproxyConfig(plan)],
    ['operator/env', environment],
  ] as const)
    folder.generate(`${name}.new`, folder.generate(name, text) ? null : text);
  // Written last, so that the plan never lists a node whose folder is incomplete.
  folder.set(PLAN_FILE, `${JSON.stringify(plan, null, 2)}\n`);
}

/** Returns all files of a node but its key and certificate, which have no other source. */
export function derivedFiles(folder: Folder, plan: Plan, node: Machine): NodeFiles {
  const settings = generatedSettings(folder.get(SETTINGS_FILE), folder.find(`operator/${node.name}.conf`));
  const optional = OPTIONAL_FILES.filter((name) => folder.find(`operator/${name}`)?.trim());
  return {
    ...Object.fromEntries(
      [...SECRET_FILES, ...optional].map((name) => [name, folder.get(`operator/${name}`)]),
    ),
    'ca.crt': folder.get('operator/ca.crt', certificatesIn),
    'kvorum.conf': settings,
    'node.conf': nodeSettings(plan, node),
    'kvorum.service': systemdUnit(settings),
    'install.sh': utf8Of(installScript(settings)),
  };
}

/** Returns the digest that a node with these files reports. */
export function digestOf(files: NodeFiles): string {
  return digestOfFiles(
    [...directivesIn(files['kvorum.conf']), ...directivesIn(files['node.conf'])],
    COPIED_FILES.map((name) => toText(files[name] ?? '').trim()),
  );
}

/** Describes the generated files that were edited, and how to proceed. */
export function editNotes(folder: Folder): string[] {
  return folder.edited.map((name) => {
    const remedy = name.startsWith('operator/')
      ? `merge the generated ${folder.pathOf(name)}.new into it`
      : `move the change to ${folder.pathOf('operator')}, and delete this file`;
    return `${folder.pathOf(name)} was edited, so it is not generated again; ${remedy}`;
  });
}

function provideCertificate(folder: Folder, plan: Plan, { name, host }: Machine, renews: boolean): void {
  const [keyFile, certificateFile] = [`${name}/node.key`, `${name}/node.crt`];
  if (folder.find(keyFile) === null) folder.set(keyFile, newKey());
  const key = folder.get(keyFile, createPrivateKey);
  const hosts = [host, ...plan.tlsNames];
  if (!renews && folder.find(certificateFile) !== null) {
    const present = new X509Certificate(folder.get(certificateFile, certificatesIn));
    const covers = (each: string): boolean =>
      (isIP(each) === 0 ? present.checkHost(each, { subject: 'never' }) : present.checkIP(each)) !==
      undefined;
    if (hosts.every(covers) && present.checkPrivateKey(createPrivateKey(key))) return;
  }
  folder.set(certificateFile, nodeCertificate(authorityIn(folder), key, name, [...hosts, ...LOOPBACK_NAMES]));
}

/** The file has several CAs while one replaces another. */
function authorityIn(folder: Folder): Pair {
  const key = folder.get('operator/ca.key', createPrivateKey);
  const all = certificatesIn(folder.get('operator/ca.crt'));
  const cert = all.findLast((each) => each.checkPrivateKey(createPrivateKey(key)));
  if (cert === undefined)
    throw new CommandError(`${folder.pathOf('operator/ca.crt')} has no certificate for ca.key; append it`);
  return { key, cert: cert.toString() };
}
