/** Checks the links between the Markdown files, and the paths of docs pages that other files mention. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import manifest from '../../../package.json' with { type: 'json' };

const ROOT = join(import.meta.dirname, '../../..');
const FOLDERS = ['bench', 'deploy', 'docs', 'examples', 'scripts', 'src', 'test'];
const TEXT_FILE = /(?:\.(?:md|tsx?|ya?ml|json|env|service|sh)|Dockerfile)$/;

function filesIn(folder: string): string[] {
  return readdirSync(join(ROOT, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = join(folder, entry.name);
    if (!entry.isDirectory()) return TEXT_FILE.test(path) ? [path] : [];
    const skipped = folder === '.' ? !FOLDERS.includes(path) : /^(?:node_modules|fixtures)$/.test(entry.name);
    return skipped ? [] : filesIn(path);
  });
}

const FILES = filesIn('.');
const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
const withoutCodeBlocks = (page: string): string => read(page).replaceAll(/^ *```[\s\S]*?^ *```/gm, '');

/** The anchors that GitHub generates for the headings of a page, and its explicit anchors. */
function anchorsOf(page: string): string[] {
  return [...withoutCodeBlocks(page).matchAll(/^#+ (.+)$|<a id="([^"]+)"/gm)].map(([, title, id = '']) =>
    (title ?? id)
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  );
}

function resolves(path: string, anchor: string | undefined): boolean {
  if (!existsSync(join(ROOT, path))) return false;
  return anchor === undefined || !path.endsWith('.md') || anchorsOf(path).includes(anchor);
}

/** Returns the relative links of the pages that fail the check, which gets a path in the repository. */
function brokenLinks(
  pages: string[],
  works: (path: string, anchor: string | undefined) => boolean,
): string[] {
  return pages.flatMap((page) =>
    [...withoutCodeBlocks(page).matchAll(/\]\(([\w./-]*)(?:#([^)\s]+))?\)/g)]
      .filter(([, path = '', anchor]) => !works(path === '' ? page : join(dirname(page), path), anchor))
      .map(([link]) => `${page}: ${link.slice(2, -1)}`),
  );
}

const PAGES = FILES.filter((file) => file.endsWith('.md'));

test('every relative link in a Markdown file points to an existing file and heading', () => {
  expect(brokenLinks(PAGES, resolves)).toEqual([]);
});

test('the pages of the package link only to files of the package', () => {
  const isPacked = (path: string): boolean =>
    manifest.files.some((entry) => `${path}/`.startsWith(`${entry}/`));
  expect(brokenLinks(PAGES.filter(isPacked), isPacked)).toEqual([]);
});

test('every docs page that a file mentions by path exists', () => {
  const broken = FILES.flatMap((file) =>
    [...read(file).matchAll(/\b(docs\/[\w/-]+\.(?:md|png|svg))(?:#([\w-]+))?/g)]
      .filter(([, path = '', anchor]) => !resolves(path, anchor))
      .map(([mention]) => `${file}: ${mention}`),
  );
  expect(broken).toEqual([]);
});
