/**
 * Formats the software bill of materials as CycloneDX. It has no timestamp, so that builds are reproducible.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Component } from './licenses.ts';

export function sbomOf(root: string, components: readonly Component[]): string {
  const { name, version, license } = JSON.parse(
    readFileSync(join(root, 'package.json'), 'utf8'),
  ) as Component;
  const sbom = {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    version: 1,
    metadata: { component: { type: 'application', name, version, licenses: [{ expression: license }] } },
    components: components.map(entryOf),
  };
  return `${JSON.stringify(sbom, null, 2)}\n`;
}

function entryOf({ name, version, license, isNpmPackage, cpeProduct, embeds = [] }: Component): object {
  const purl = `pkg:npm/${name.replace('@', '%40')}${version === undefined ? '' : `@${version}`}`;
  return {
    type: 'library',
    name,
    version,
    licenses: [{ expression: license }],
    ...(isNpmPackage && { purl }),
    ...(cpeProduct !== undefined && { cpe: `cpe:2.3:a:${cpeProduct}:${version ?? '*'}:*:*:*:*:*:*:*` }),
    ...(embeds.length > 0 && { components: embeds.map(entryOf) }),
  };
}
