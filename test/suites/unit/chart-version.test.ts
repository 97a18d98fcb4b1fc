import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { parse } from 'yaml';

test('the Helm chart has the version of the package', () => {
  const { version } = JSON.parse(readFileSync('package.json', 'utf8')) as { version: string };
  const chart: unknown = parse(readFileSync('deploy/helm/kvorum/Chart.yaml', 'utf8'));
  expect(chart).toMatchObject({ version, appVersion: version });
});
