/**
 * Collects the licences of Swagger UI and of the packages that are compiled into it. Run it after an update
 * of @fastify/swagger-ui. Swagger UI publishes the names of those packages but not their versions, so each
 * text comes from the version that npm installs for it.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SWAGGER_UI_FILE, swaggerUiVersionIn } from './build/components.ts';
import { type Component, readPackage } from './build/licenses.ts';

/** The report of the bundle's sizes covers only JavaScript. */
const STYLE_SHEETS = ['tachyons-sass', 'normalize.css'];
const FLAGS = ['--ignore-scripts', '--omit=optional', '--legacy-peer-deps', '--prefer-offline', '--no-audit'];

const version = swaggerUiVersionIn(join(import.meta.dirname, '../node_modules/@fastify/swagger-ui'));
const directory = mkdtempSync(join(tmpdir(), 'kvorum-licenses-'));
const folderOf = (name: string): string => join(directory, 'node_modules', name);
const read = (file: string): string => readFileSync(join(folderOf('swagger-ui-dist'), file), 'utf8').trim();

function install(packages: readonly string[]): void {
  execFileSync('npm', ['install', '--prefix', directory, ...FLAGS, ...packages], { stdio: 'inherit' });
}

try {
  install([`swagger-ui-dist@${version}`, `swagger-ui@<=${version}`]);
  const scripts = read('log.bundle-sizes.swagger-ui.txt').match(/[@\w][\w./-]*(?=: )/g);
  if (scripts === null) throw new Error(`the size report of swagger-ui-dist ${version} names no package`);
  const names = [...new Set([...scripts, ...STYLE_SHEETS])].sort();
  // Polyfills and style sheets are only development dependencies of Swagger UI.
  install(names.filter((name) => !existsSync(folderOf(name))));
  const embeds = names.map((name): Component => {
    const { license, text } = readPackage(folderOf(name));
    return { name, license, text, isNpmPackage: true };
  });
  const own = readPackage(folderOf('swagger-ui-dist'));
  const notices = ['bundle', 'standalone-preset'].map((name) => read(`swagger-ui-${name}.js.LICENSE.txt`));
  const component: Component = { ...own, text: [own.text, ...notices].join('\n\n'), embeds };
  writeFileSync(SWAGGER_UI_FILE, `${JSON.stringify(component, null, 2)}\n`);
} finally {
  rmSync(directory, { recursive: true, force: true });
}
