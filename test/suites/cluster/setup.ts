/**
 * Decides once between containers and processes, reports the decision, and builds the image. With
 * `KVORUM_REQUIRE_DOCKER=1` a missing engine is a failure.
 *
 * The compose file builds the image, as it does for users. `BASE_IMAGE` and `BUILD_NETWORK` are taken from
 * the environment (see scripts/docker for machines without a registry).
 */
import { execFileSync, spawnSync } from 'node:child_process';
import type { TestProject } from 'vitest/node';
import { LABEL, NETWORK_PREFIX } from './containers.ts';
import type { MachineKind } from '../../support/faults/machines.ts';

declare module 'vitest' {
  interface ProvidedContext {
    machines: MachineKind;
  }
}

/** A separate project name, so that a cluster that the user started from the same file keeps its data. */
export const COMPOSE: readonly string[] = [
  'compose',
  '-p',
  'kvorum-test',
  '-f',
  'docker-compose.cluster.yml',
];
const COMPOSE_SHARDS = ['compose', '-p', 'kvorum-test-shards', '-f', 'docker-compose.shards.yml'];

/** Runs `docker compose` on the project's compose file. Returns the output. */
export function compose(...args: readonly string[]): string {
  return quietly([...COMPOSE, ...args]);
}

/** Runs `docker compose` on the compose file with two shards. Returns the output. */
export function composeShards(...args: readonly string[]): string {
  return quietly([...COMPOSE_SHARDS, ...args]);
}

function quietly(args: readonly string[]): string {
  return execFileSync('docker', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] });
}

export default function setup(project: TestProject): (() => void) | undefined {
  const engine = spawnSync('docker', ['version', '--format', '{{.Server.Version}}'], { encoding: 'utf8' });
  if (engine.status !== 0) {
    const reason = engine.error?.message ?? engine.stderr.trim();
    if (process.env['KVORUM_REQUIRE_DOCKER'] === '1')
      throw new Error(`a Docker engine is required here: ${reason}`);
    console.warn(`
*** NO CONTAINERS: there is no Docker engine here (${reason}). ***
*** The scenarios run on processes of this machine, with network faults made by a proxy between them; ***
*** the image and the compose file are NOT tested. scripts/docker/engine.sh starts an engine. ***
`);
    project.provide('machines', 'processes');
    return undefined;
  }
  console.log(`containers on Docker ${engine.stdout.trim()}`);
  removeLeftovers();
  compose('build', '--quiet', 'n1');
  project.provide('machines', 'containers');
  return removeLeftovers;
}

/** Removes the containers, volumes and networks of these tests, including those of a killed earlier run. */
function removeLeftovers(): void {
  const containers = docker('ps', '-aq', '--filter', `label=${LABEL}`);
  if (containers.length > 0) docker('rm', '-fv', ...containers);
  composeShards('down', '--volumes');
  const networks = docker('network', 'ls', '-q', '--filter', `name=${NETWORK_PREFIX}`);
  if (networks.length > 0) docker('network', 'rm', ...networks);
  compose('down', '--volumes', '--remove-orphans');
}

function docker(...args: readonly string[]): string[] {
  const output = execFileSync('docker', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] });
  return output.split('\n').filter((line) => line !== '');
}
