/** Lists third-party code: packages, and the code that they embed without declaring it. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Component, licensesOf, noticeOf, readPackage } from './licenses.ts';
import { sbomOf } from './sbom.ts';

const PACKAGE_FOLDER = /^.*\/node_modules\/(?:@[^/]+\/)?[^/]+(?=\/)/;

/** Swagger UI as a {@link Component}, written by `scripts/swagger-licenses.ts`. */
export const SWAGGER_UI_FILE: string = join(import.meta.dirname, 'swagger-ui.json');

/** Review a row when you update its package. */
const EMBEDDED: Readonly<Record<string, readonly Component[]>> = {
  undici: [
    embedded('llhttp', 'MIT', '2018 Fedor Indutny'),
    embedded('milo', 'ISC', '2023 Paolo Insogna, NearForm and other contributors'),
    embedded(
      'parts of ws',
      'MIT',
      '2011 Einar Otto Stangvik, 2013 Arnout Kazemier and contributors, 2016 Luigi Pinca and contributors',
    ),
    embedded('parts of formdata-polyfill', 'MIT', 'Jimmy Wärting'),
    embedded('parts of Node.js', 'MIT', 'Node.js contributors'),
  ],
  'wasmoon-lua5.1': [
    { ...embedded('Lua', 'MIT', '1994-2012 Lua.org, PUC-Rio'), version: '5.1.5', cpeProduct: 'lua:lua' },
    embedded('Emscripten', 'MIT', '2010-2014 Emscripten authors'),
    embedded('musl', 'MIT', '2005-2020 Rich Felker, et al.'),
  ],
};

function embedded(name: string, license: string, holder: string): Component {
  return { name, license, text: noticeOf(holder, license), isNpmPackage: false };
}

/** Converts the separators of Windows, so that one pattern matches a path on every system. */
export function withSlashes(path: string): string {
  return path.replaceAll('\\', '/');
}

/** Returns the packages that contain these files. */
export function componentsOf(files: readonly string[]): Component[] {
  const folders = new Set(files.flatMap((path) => PACKAGE_FOLDER.exec(withSlashes(path)) ?? []).sort());
  return Array.from(folders, (folder) => {
    const component = readPackage(folder);
    const { name } = component;
    const embeds = name === '@fastify/swagger-ui' ? [swaggerUiIn(folder)] : (EMBEDDED[name] ?? []);
    return { ...component, embeds };
  });
}

/** Returns the files of `dist` that list the components, each version once. */
export function noticesOf(root: string, components: readonly Component[]): [name: string, text: string][] {
  const distinct = [...new Map(components.map((each) => [`${each.name}@${each.version}`, each])).values()];
  return [
    ['THIRD-PARTY-LICENSES.txt', licensesOf(distinct)],
    ['sbom.cdx.json', sbomOf(root, distinct)],
  ];
}

/** `folder`: that of @fastify/swagger-ui, which has a copy of Swagger UI without any of its licence files. */
export function swaggerUiVersionIn(folder: string): string {
  const text = readFileSync(join(folder, 'package.json'), 'utf8');
  return (JSON.parse(text) as { devDependencies: { 'swagger-ui-dist': string } }).devDependencies[
    'swagger-ui-dist'
  ];
}

function swaggerUiIn(folder: string): Component {
  const component = JSON.parse(readFileSync(SWAGGER_UI_FILE, 'utf8')) as Component;
  const version = swaggerUiVersionIn(folder);
  if (component.version !== version)
    throw new Error(
      `Swagger UI is at ${version}, but its licences are those of ${component.version}: run node scripts/swagger-licenses.ts`,
    );
  return component;
}
