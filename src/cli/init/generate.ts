/**
 * Generates the nodes' folders, `env`, and the files of the gateway and HAProxy from the sources in the
 * operator's folder.
 */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { isIP } from 'node:net';
import { join, resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { messageOf } from '../../common/errors.ts';
import { CliError } from '../../common/cli-error.ts';
import { toText, utf8Of } from '../../formats/text.ts';
import { COPIED_FILES, digestOfFiles } from '../../server/config/generated.ts';
import { shellWord } from '../shell-word.ts';
import { certificatesIn, newKey, nodeCertificate, type Pair } from './certificates.ts';
import { directivesIn } from './directives.ts';
import type { Folder } from './folder.ts';
import {
  ENVIRONMENT_FILE,
  GATEWAY_FILE,
  GATEWAY_UNIT_FILE,
  HAPROXY_FILE,
  PLAN_FILE,
  SETTINGS_FILE,
  USERS_FILE,
} from './layout.ts';
import type { Machine, Plan } from './plan.ts';
import { parsePlan } from './plan-file.ts';
import {
  gatewayEnvironment,
  gatewayUnit,
  generatedSettings,
  haproxyConfig,
  installScript,
  nodeSettings,
  OPTIONAL_FILES,
  operatorEnvironment,
  SECRET_FILES,
  systemdUnit,
} from './templates.ts';

/** Clients use these names for a load balancer on their own machine, or for an SSH tunnel. */
export const LOOPBACK_NAMES: readonly string[] = ['localhost', '127.0.0.1'];

/** The contents of a node's files, by name. */
export type NodeFiles = Readonly<Partial<Record<string, string>>>;

export function savedPlan(folder: Folder): Plan {
  const outer = ['..', '../..']
    .map((up) => join(folder.dir, up))
    .find((dir) => existsSync(join(dir, PLAN_FILE)));
  if (outer !== undefined && folder.find(PLAN_FILE) === null)
    throw new CliError(
      `${folder.dir} is not the directory that kvorum init wrote; pass --dir ${shellWord(outer)}`,
    );
  const text = folder.get(PLAN_FILE);
  try {
    return parsePlan(text);
  } catch (error) {
    throw new CliError(`${folder.pathOf(PLAN_FILE)} is invalid: ${messageOf(error)}`);
  }
}

/**
 * `renew` issues certificates even if they still fit. `apply` keeps the paths in `env`, so that a copy of the
 * folder in another place stays as it is.
 */
export function generateAll(folder: Folder, plan: Plan, purpose: 'init' | 'renew' | 'apply'): void {
  for (const node of plan.nodes) {
    const files = derivedFiles(folder, plan, node);
    for (const name of new Set([...Object.keys(files), ...OPTIONAL_FILES]))
      folder.generate(`${node.name}/${name}`, files[name] ?? null);
    provideCertificate(folder, plan, node, purpose === 'renew');
  }
  const environment = utf8Of(operatorEnvironment(plan, resolve(folder.dir, 'operator')));
  const present = folder.find(ENVIRONMENT_FILE) ?? '';
  const keepsPaths = purpose === 'apply' && withoutPaths(present) === withoutPaths(environment);
  for (const [name, text] of [
    [GATEWAY_FILE, gatewayEnvironment(plan)],
    [GATEWAY_UNIT_FILE, gatewayUnit()],
    [HAPROXY_FILE, haproxyConfig(plan)],
    [ENVIRONMENT_FILE, keepsPaths ? present : environment],
  ] as const)
    folder.generate(`${name}.new`, folder.generate(name, text) ? null : text);
  // Written last, so that the plan never lists a node whose folder is incomplete.
  if (!isDeepStrictEqual(JSON.parse(folder.find(PLAN_FILE) ?? 'null'), plan))
    folder.set(PLAN_FILE, `${JSON.stringify(plan, null, 2)}\n`);
}

function withoutPaths(environment: string): string {
  return environment.replaceAll(/(?<=^export KVORUM_\w+_(?:CA|FILE)=).*(?=operator.[\w.-]+'?$)|'$/gm, '');
}

/** Returns all files of a node but its key and certificate, which have no other source. */
export function derivedFiles(folder: Folder, plan: Plan, node: Machine): NodeFiles {
  const settings = generatedSettings([
    folder.get(SETTINGS_FILE),
    folder.find(USERS_FILE),
    folder.find(`operator/${node.name}.conf`),
  ]);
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
    throw new CliError(`${folder.pathOf('operator/ca.crt')} has no certificate for ca.key; append it`);
  return { key, cert: cert.toString() };
}
