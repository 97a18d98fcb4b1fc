import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { componentsOf } from '../../../scripts/build/components.ts';
import { licensesOf } from '../../../scripts/build/licenses.ts';
import { sbomOf } from '../../../scripts/build/sbom.ts';

const ROOT = join(import.meta.dirname, '../../..');
const folderOf = (name: string): string => join(ROOT, 'node_modules', name);
const components = componentsOf(
  ['@fastify/swagger-ui', 'undici'].map((name) => `${folderOf(name)}/index.js`),
);

test('the licences cover the code that packages embed', () => {
  const titles = licensesOf(components).split('\n');
  expect(titles).toContain('llhttp (MIT), in undici');
  expect(titles).toContain('react (MIT), in swagger-ui-dist');
});

test('the bill of materials has the package URL of each package, and its embedded code', () => {
  const manifest = readFileSync(join(folderOf('@fastify/swagger-ui'), 'package.json'), 'utf8');
  const { version } = JSON.parse(manifest) as { version: string };
  expect(JSON.parse(sbomOf(ROOT, components))).toMatchObject({
    bomFormat: 'CycloneDX',
    components: [
      { purl: `pkg:npm/%40fastify/swagger-ui@${version}` },
      { name: 'undici', components: expect.arrayContaining([expect.objectContaining({ name: 'llhttp' })]) },
    ],
  });
});

test('a package is found by a path with the separators of Windows', () => {
  const path = join(folderOf('re2js'), 'index.js').replaceAll('/', '\\');
  expect(componentsOf([path])).toMatchObject([{ name: 're2js' }]);
});

test('the bill of materials identifies Lua for vulnerability scanners', () => {
  const sbom = sbomOf(ROOT, componentsOf([`${folderOf('wasmoon-lua5.1')}/index.js`]));
  expect(sbom).toContain('"cpe": "cpe:2.3:a:lua:lua:5.1.5:*:*:*:*:*:*:*"');
});
