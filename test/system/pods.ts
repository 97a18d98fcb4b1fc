/**
 * The pods of the manifests in `deploy/kubernetes` as processes, with the manifests' own arguments, variables
 * and probes. A loopback port stands in for each name and port of a pod, and a directory for each volume.
 */
import { spawn } from 'node:child_process';
import { closeSync, mkdirSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseAllDocuments } from 'yaml';
import { type Cluster, type NodeProcess, urlOf } from '../integration/cluster.ts';
import { MAIN } from '../support/build.ts';
import { until } from '../support/wait.ts';

type Probe = 'livenessProbe' | 'readinessProbe';

interface Container extends Record<Probe, { httpGet: { path: string; port: string } }> {
  args: string[];
  env: { name: string; value?: string; valueFrom?: { fieldRef: { fieldPath: string } } }[];
  ports: { name: string; containerPort: number }[];
  volumeMounts: { name: string; mountPath: string }[];
}

interface Resource {
  kind: string;
  metadata: { name: string };
  spec: { replicas: number; serviceName: string; template: { spec: { containers: [Container] } } };
}

/** Returns the manifest of a shard. */
export function manifestOf(shard: string): string {
  const file = shard === 'main' ? 'kvorum.yaml' : 'shard.yaml';
  const text = readFileSync(join(import.meta.dirname, '../../deploy/kubernetes', file), 'utf8');
  return text.replaceAll(/(?<=kvorum-|shard=)s2/g, shard);
}

export function resourcesOf(shard: string): Resource[] {
  return parseAllDocuments(manifestOf(shard)).map((one) => one.toJS() as Resource);
}

export function setOf(shard: string): Resource {
  return resourcesOf(shard).find(({ kind }) => kind === 'StatefulSet')!;
}

export const RESOURCES: Resource[] = resourcesOf('main');
export const SET: Resource = setOf('main');
export const SECRET = 'of-the-test';
const NAMESPACE = 'shop';
const SETS = new WeakMap<NodeProcess, Resource>();

/** `cluster`: the pods of one StatefulSet. */
export async function addPod(cluster: Cluster, set: Resource = SET): Promise<NodeProcess> {
  const pod = await cluster.add(`${set.metadata.name}-${cluster.nodes.length}`);
  SETS.set(pod, set);
  return pod;
}

function containerOf(pod: NodeProcess): Container {
  return SETS.get(pod)!.spec.template.spec.containers[0];
}

/** Returns the variables of a pod. Pods beyond `replicas` are added to the peers, as an operator would. */
export function environmentOf({ nodes }: Cluster, pod: NodeProcess): Record<string, string> {
  const { serviceName, replicas } = SETS.get(pod)!.spec;
  const address = new RegExp(`([\\w-]+)\\.${serviceName}(?:\\.${NAMESPACE}\\.svc)?:(\\d+)`, 'g');
  const fields: Record<string, string> = { 'metadata.name': pod.id, 'metadata.namespace': NAMESPACE };
  const env: Record<string, string> = { KVORUM_PORT: `${pod.port}`, KVORUM_HTTP_PORT: `${pod.httpPort}` };
  for (const { name, value, valueFrom } of containerOf(pod).env) {
    const text = (value ?? fields[valueFrom!.fieldRef.fieldPath]!)
      .replace(/\$\((\w+)\)/g, (all, variable: string) => env[variable] ?? all)
      .replace(
        address,
        (_, host, port) => `127.0.0.1:${portOf(nodes.find(({ id }) => id === host)!, Number(port))}`,
      );
    const mount = containerOf(pod).volumeMounts.find(({ mountPath }) => text.startsWith(`${mountPath}/`));
    if (mount === undefined && text.startsWith('/')) throw new Error(`${name}: ${text} is not on a volume`);
    env[name] = mount ? text.replace(mount.mountPath, join(pod.directory, mount.name)) : text;
  }
  for (const more of nodes.slice(replicas)) env['KVORUM_PEERS'] += `,${more.id}=${urlOf(more)}`;
  return env;
}

export function startPod(cluster: Cluster, pod: NodeProcess): void {
  for (const { name } of containerOf(pod).volumeMounts)
    mkdirSync(join(pod.directory, name), { recursive: true });
  for (const key of ['cluster-secret', 'password'])
    writeFileSync(join(pod.directory, 'secrets', key), SECRET);
  const log = openSync(pod.logFile, 'a');
  const env = environmentOf(cluster, pod);
  pod.process = spawn(process.execPath, [MAIN, ...containerOf(pod).args], {
    env,
    stdio: ['ignore', log, log],
  });
  closeSync(log);
}

export async function loseVolume(cluster: Cluster, pod: NodeProcess): Promise<void> {
  await cluster.kill(pod);
  rmSync(pod.directory, { recursive: true });
}

/** Returns the status and body of the probe's response, or '' if there is no response. */
export function probe(pod: NodeProcess, which: Probe): Promise<string> {
  const { path, port } = containerOf(pod)[which].httpGet;
  const { containerPort } = containerOf(pod).ports.find(({ name }) => name === port)!;
  return fetch(`http://127.0.0.1:${portOf(pod, containerPort)}${path}`)
    .then(async (response) => `${response.status} ${await response.text()}`)
    .catch(() => '');
}

/** Waits until the response to the readiness probe matches `pattern`. */
export function waitForReadiness(cluster: Cluster, pod: NodeProcess, pattern: RegExp): Promise<void> {
  return until(`${pod.id} to respond with ${pattern}`, async () => {
    if (pod.process?.exitCode !== null) throw new Error(`${pod.id} ended:\n${cluster.logOf(pod)}`);
    return pattern.test(await probe(pod, 'readinessProbe'));
  });
}

/** Returns the port that stands in for a port of the image. */
function portOf({ port, httpPort }: NodeProcess, inImage: number): number {
  if (inImage !== 6380 && inImage !== 7380) throw new Error(`the image does not listen on ${inImage}`);
  return inImage === 6380 ? port : httpPort;
}
