/**
 * Creates the sources in the operator's folder from the files of the nodes: those of a folder that release
 * 0.7.0 wrote, or those that were fetched from the machines. No edit is lost.
 */
import { INCLUDE_LINE } from '../../server/config/generated.ts';
import { directivesIn, subjectOf, valueIn } from './directives.ts';
import type { Folder } from './folder.ts';
import { derivedFiles, savedPlan } from './generate.ts';
import { ENVIRONMENT_FILE, HAPROXY_FILE, PLAN_FILE, SETTINGS_FILE } from './layout.ts';
import type { Plan } from './plan.ts';
import { GENERATED_HEADER, OPTIONAL_FILES, SECRET_FILES, sharedSettings } from './templates.ts';

const OUTDATED_LINES: ReadonlySet<string> = new Set([
  INCLUDE_LINE,
  GENERATED_HEADER,
  '# You can edit this file. Neither kvorum init nor install.sh replaces it.',
]);

/** Returns the plan of a folder, and takes the folder over if release 0.7.0 wrote it. */
export function openPlan(folder: Folder): Plan {
  const plan = savedPlan(folder);
  const { backupTo } = JSON.parse(folder.get(PLAN_FILE)) as { readonly backupTo?: string };
  if (backupTo === undefined || folder.find(SETTINGS_FILE) !== null) return plan;
  if (plan.nodes.every(({ name }) => folder.find(`${name}/kvorum.conf`) === null))
    folder.set(SETTINGS_FILE, sharedSettings(backupTo));
  takeOver(folder, plan);
  return plan;
}

export function takeOver(folder: Folder, plan: Plan): void {
  const copiesOf = (file: string): string[] => plan.nodes.map(({ name }) => `${name}/${file}`);
  for (const file of [...SECRET_FILES, ...OPTIONAL_FILES, 'ca.crt']) {
    const texts = [`operator/${file}`, ...copiesOf(file)].map((name) => folder.find(name));
    const source = texts.find((text) => text !== null);
    if (source === undefined) continue;
    folder.set(`operator/${file}`, source);
    for (const name of copiesOf(file))
      if (folder.find(name)?.trim() === source.trim()) folder.markUnedited(name);
  }
  splitSettings(folder, plan);
  for (const name of [...copiesOf('install.sh'), ...copiesOf('ca.crt')]) folder.markUnedited(name);
  const replaced = [HAPROXY_FILE, ENVIRONMENT_FILE];
  for (const node of plan.nodes) {
    const files = derivedFiles(folder, plan, node);
    for (const file of ['node.conf', 'kvorum.service']) {
      const [name, lines] = [`${node.name}/${file}`, directivesIn(files[file])];
      if (directivesIn(folder.find(name)).every((line) => lines.includes(line))) folder.markUnedited(name);
      else replaced.push(name);
    }
  }
  for (const name of replaced) keepCopy(folder, name);
}

/** Without a checksum, nothing tells whether the file was edited. */
function keepCopy(folder: Folder, name: string): void {
  const text = folder.find(name);
  if (text === null) return;
  folder.set(`${name}.old`, text);
  folder.markUnedited(name);
  folder.notes.push(`${folder.pathOf(name)} is generated again; any edits of yours are in ${name}.old`);
}

/** A setting on which all nodes agree goes to `kvorum.conf`, and any other to the node's own file. */
function splitSettings(folder: Folder, { nodes }: Plan): void {
  const files = nodes.flatMap(({ name }) => {
    const lines = folder.find(`${name}/kvorum.conf`)?.split('\n');
    return lines === undefined ? [] : { name, lines: lines.filter((line) => !OUTDATED_LINES.has(line)) };
  });
  const [first] = files;
  if (first === undefined) return;
  const texts = files.map(({ lines }) => lines.join('\n'));
  const subjects = new Set(texts.flatMap(directivesIn).map(subjectOf));
  const differing = [...subjects].filter(
    (subject) => new Set(texts.map((text) => valueIn(text, subject))).size > 1,
  );
  const differs = (line: string): boolean => differing.includes(subjectOf(line));
  for (const { name, lines } of files) {
    folder.markUnedited(`${name}/kvorum.conf`);
    const own = lines.filter(differs);
    if (own.length === 0) continue;
    folder.set(`operator/${name}.conf`, `${own.join('\n')}\n`);
    folder.notes.push(
      `the settings in which ${name} differs are now in ${folder.pathOf(`operator/${name}.conf`)}`,
    );
  }
  folder.set(SETTINGS_FILE, first.lines.filter((line) => !differs(line)).join('\n'));
  folder.notes.push(`the settings of all nodes are now in ${folder.pathOf(SETTINGS_FILE)}`);
}
