/** Installs the package as docs/guides/install.md says. `npm run check:package` tests it in depth. */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { commandsOf, Reader, ROOT, sourcesOf } from '../support/examples.ts';
import { run } from '../support/processes.ts';
import { folder } from '../support/resources.ts';

test('the commands of install.md put the kvorum command into an application', async () => {
  const [source] = sourcesOf('docs/guides/install.md', 'In an application', 'sh');
  const [pack, ...commands] = commandsOf(source);
  // Other tests use the checkout, so it is packed without installing or building it again.
  expect(pack).toMatch(/^npm ci && npm pack /);
  const checkout = folder();
  await run('npm', ['pack', '--ignore-scripts', '--pack-destination', checkout], { cwd: ROOT });

  const reader = new Reader({ npm_config_offline: 'true' });
  rmSync(join(reader.cwd, 'node_modules/kvorum'));
  writeFileSync(join(reader.cwd, 'package.json'), '{}');
  await reader.runCommands(commands.join('\n').replace('/path/to/kvorum', checkout));
  expect((await reader.type('node_modules/.bin/kvorum --version')).out).toMatch(/^\d+\.\d+\.\d+\n$/);
});
