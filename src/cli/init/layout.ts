/** The files of the operator's folder: which are sources, and which belong in Git. */
import { existsSync, readdirSync } from 'node:fs';
import { CHECKSUMS_FILE, type Folder } from './folder.ts';
import type { Plan } from './plan.ts';
import { INSTALLED_FILES, OPTIONAL_FILES, SECRET_FILES } from './templates.ts';

export const PLAN_FILE = 'operator/cluster.json';
export const SETTINGS_FILE = 'operator/kvorum.conf';
export const USERS_FILE = 'operator/users.acl';
export const BACKUP_KEY_FILE = 'operator/backup.key';
export const HAPROXY_FILE = 'operator/haproxy.cfg';
export const GATEWAY_FILE = 'operator/gateway.env';
export const GATEWAY_UNIT_FILE = 'operator/kvorum-gateway.service';
export const ENVIRONMENT_FILE = 'operator/env';
export const OPTIONAL_SECRETS: readonly string[] = [
  USERS_FILE,
  ...OPTIONAL_FILES.map((name) => `operator/${name}`),
];

export type Group = 'settings' | 'secrets';

/** See `revision.ts`. */
export const BASE_FILES: Readonly<Record<Group, string>> = {
  settings: 'operator/revision',
  secrets: 'operator/secrets-revision',
};

/** It lists what Git may have, so that a stray copy of a secret stays out too. */
export const GITIGNORE: string = `# Only the settings belong in Git: see docs/operations/changes.md.
*
!/.gitignore
!/operator/
!/operator/*.conf
!/${PLAN_FILE}
!/operator/ca.crt
!/${BASE_FILES.settings}
`;

/** Hidden files, notes, and the copies that kvorum or an editor keeps. */
const UNREPORTED = /^\.|^readme|\.(?:md|old|new)$|~$/i;

/** Whether a line of a configuration file declares a user with a password in plain text. */
export function hasPassword(line: string): boolean {
  return /^\s*user\s.*\s["']?[<>]/i.test(line);
}

export function groupOf(name: string): Group {
  return /\.(?:conf|json)$|\/ca\.crt$/.test(name) ? 'settings' : 'secrets';
}

/** Returns the files from which all others follow. Some are optional. */
export function sourceFiles({ nodes }: Plan): string[] {
  return [
    PLAN_FILE,
    SETTINGS_FILE,
    ...OPTIONAL_SECRETS,
    ...['ca.crt', 'ca.key', ...SECRET_FILES].map((name) => `operator/${name}`),
    ...nodes.flatMap(({ name }) => [`operator/${name}.conf`, `${name}/node.key`, `${name}/node.crt`]),
  ];
}

/** Returns the files that have no effect. The folders of removed nodes are not among them. */
export function unknownFiles(folder: Folder, plan: Plan): string[] {
  const ofNodes = plan.nodes.map(({ name }) => `${name}/`);
  const known = new Set([
    ...sourceFiles(plan),
    ...Object.values(BASE_FILES),
    CHECKSUMS_FILE,
    BACKUP_KEY_FILE,
    HAPROXY_FILE,
    GATEWAY_FILE,
    GATEWAY_UNIT_FILE,
    ENVIRONMENT_FILE,
    ...ofNodes.flatMap((prefix) => [...INSTALLED_FILES, 'install.sh'].map((name) => prefix + name)),
  ]);
  // A dry run does not create the folder of a new node.
  return ['', 'operator/', ...ofNodes.filter((prefix) => existsSync(folder.pathOf(prefix)))].flatMap(
    (prefix) =>
      readdirSync(folder.pathOf(prefix), { withFileTypes: true })
        .filter((entry) => !UNREPORTED.test(entry.name) && (prefix !== '' || entry.isFile()))
        .map(({ name }) => prefix + name)
        .filter((name) => !known.has(name)),
  );
}
