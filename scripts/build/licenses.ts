/** Reads the licences of packages, and formats `THIRD-PARTY-LICENSES.txt`. */
import { readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';

const LICENSE_FILE = /^(?:licen[cs]e|copying|notice)(?:-\w+)?(?:\.(?:md|txt))?$/i;
/** Licences that allow bundling, provided only that their text is included. */
const ALLOWED = new Set([
  'MIT',
  'ISC',
  'BSD-2-Clause',
  'BSD-3-Clause',
  'Apache-2.0',
  '0BSD',
  'BlueOak-1.0.0',
  'Unlicense',
  '(MIT AND BSD-3-Clause)',
  '(MPL-2.0 OR Apache-2.0)',
]);

/** Third-party code that is shipped with kvorum. */
export interface Component {
  readonly name: string;
  /** Unknown for most code that a package embeds. */
  readonly version?: string;
  /** An SPDX expression. */
  readonly license: string;
  /** The copyright notices and licence texts. */
  readonly text: string;
  readonly isNpmPackage: boolean;
  /** `vendor:product` in the CPE dictionary, by which scanners identify code that is not from npm. */
  readonly cpeProduct?: string;
  readonly embeds?: readonly Component[];
}

interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly license?: string;
  readonly licenses?: readonly { readonly type: string }[];
  readonly author?: string | { readonly name: string };
}

/** Throws for a licence that is not allowed. */
export function readPackage(folder: string): Component {
  const manifest = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as Manifest;
  const { name, version, author, licenses, license = licenses?.[0]?.type ?? 'none' } = manifest;
  if (!ALLOWED.has(license))
    throw new Error(`${name} has the licence ${license}: review it and allow it here, or remove the package`);
  // Some packages include third-party code, whose licences are in subfolders.
  const texts = readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((file) => file.isFile() && !file.parentPath.includes('node_modules', folder.length))
    .map((file) => join(file.parentPath, file.name))
    .filter((path) => LICENSE_FILE.test(basename(path)))
    .sort()
    .map((path) => readFileSync(path, 'utf8').trim());
  const holder = typeof author === 'object' ? author.name : author;
  const text = texts.join('\n\n') || noticeOf(holder ?? 'its authors', license);
  return { name, version, license, text, isNpmPackage: true };
}

/** Returns the text for code that comes without a licence file. */
export function noticeOf(holder: string, license: string): string {
  return `Copyright ${holder}\nLicensed under ${license}; see the text of that licence elsewhere in this file.`;
}

/** Lists each text once, below the components that it covers. */
export function licensesOf(components: readonly Component[]): string {
  const sections = [...Map.groupBy(withTitles(components, ''), ({ text }) => text)].map(
    ([text, group]) => `${group.map(({ title }) => title).join('\n')}\n\n${text}`,
  );
  return `${['This copy of kvorum contains the following packages.', ...sections].join(`\n\n${'-'.repeat(80)}\n\n`)}\n`;
}

function withTitles(components: readonly Component[], suffix: string): { title: string; text: string }[] {
  return components.flatMap(({ name, version, license, text, embeds = [] }) => [
    { title: `${name}${version === undefined ? '' : ` ${version}`} (${license})${suffix}`, text },
    ...withTitles(embeds, `, in ${name}`),
  ]);
}
