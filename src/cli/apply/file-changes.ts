/** Describes how the files of a machine change, without showing a secret. */
import { basename } from 'node:path';
import { toText } from '../../formats/text.ts';
import { DIRECTIVES } from '../../server/config/file.ts';
import { REPLICATED_DIRECTIVES } from '../../server/config/generated.ts';
import { RENAMED } from '../../server/config/redis-directives.ts';
import { directivesIn, subjectOf } from '../init/directives.ts';
import type { InstallReport } from './remote.ts';
import type { SurveyedNode } from './survey.ts';

export function describeChanges({ files, installed }: SurveyedNode, report: InstallReport): string[] {
  const { release, changed, edited, restarts } = report;
  const ofRelease =
    release === null || installed.program?.includes(`/${release}/`) ? [] : [`release ${release}`];
  if (installed.files['node.conf'] === undefined) return ['a new installation', ...ofRelease];
  const ofFiles = [...changed, ...edited].flatMap((path) => {
    const name = basename(path);
    const title = edited.includes(path) ? `${path}, which was edited on the machine` : path;
    if (!/\.(?:conf|env|service)$/.test(name)) return title;
    const [before, after] = [directivesIn(installed.files[name]), directivesIn(files[name])];
    const show = name.endsWith('.conf') ? shownDirective : shownAssignment;
    return [
      title,
      ...before.filter((line) => !after.includes(line)).map((line) => `  - ${show(toText(line))}`),
      ...after.filter((line) => !before.includes(line)).map((line) => `  + ${show(toText(line))}`),
    ];
  });
  return [...ofRelease, ...ofFiles, ...(restarts ? [installed.isRunning ? 'a restart' : 'a start'] : [])];
}

function shownDirective(line: string): string {
  const subject = subjectOf(line);
  const setting = DIRECTIVES.get(RENAMED.get(subject) ?? subject);
  if (setting === undefined ? REPLICATED_DIRECTIVES.includes(subject) : !setting.secret) return line;
  return /^(?:user [^>#]|[a-z-]+$)/.test(subject) ? `${subject} …` : '…';
}

function shownAssignment(line: string): string {
  return `${/^\w+=(?=[^=])/.exec(line)?.[0] ?? ''}…`;
}
