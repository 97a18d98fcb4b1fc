/**
 * The gateway's sidecar, as docs/operations/kubernetes.md prints it. A real API server accepts it beside the
 * chart, and its command then runs against the chart's pods. A relay stands in for the Service.
 */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { pipeline } from 'node:stream';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { sourcesOf } from '../../../support/examples.ts';
import type { Cluster, NodeProcess } from '../../../support/nodes/cluster.ts';
import { freePort } from '../../../support/ports.ts';
import { hasExited, run, startKvorum } from '../../../support/processes.ts';
import { connectTo, emptyCluster, stopAfterTest } from '../../../support/resources.ts';
import { hasTool } from '../../../support/tools.ts';
import { until } from '../../../support/wait.ts';
import { CONTROL_PLANE_TOOLS, ControlPlane } from './control-plane.ts';
import { addPod, CHART, portOf, type Resource, SECRET, startPod, waitForReadiness } from './pods.ts';

interface Sidecar {
  readonly args: readonly string[];
  readonly restartPolicy: string;
  readonly startupProbe: { readonly httpGet: { readonly path: string; readonly port: number } };
}

interface Service {
  readonly spec: {
    readonly clusterIP: string;
    readonly ports: readonly { readonly port: number; readonly targetPort: number }[];
  };
}

const NAMESPACE = 'shop';
/** Where the page tells the application to connect. */
const CLIENT_PORT = 6379;
/** The kubelet probes the pod's address, which a listener on 127.0.0.1 does not serve. */
const POD_IP = '127.0.0.2';
const APPLICATION = {
  name: 'application',
  image: 'application',
  securityContext: {
    runAsNonRoot: true,
    allowPrivilegeEscalation: false,
    capabilities: { drop: ['ALL'] },
    seccompProfile: { type: 'RuntimeDefault' },
  },
};

let plane: ControlPlane;

const kubectl = (line: string, input?: string): Promise<string> =>
  plane.kubectl(['--namespace', NAMESPACE, ...line.split(' ')], input);
const get = async <Found>(name: string): Promise<Found> => JSON.parse(await kubectl(`get ${name} -o json`));

/** Resolves to the sidecar as the API server would store it. */
async function admitSidecar(): Promise<Sidecar> {
  const [yaml] = sourcesOf('docs/operations/kubernetes.md', 'The gateway', 'yaml');
  const spec = { ...parse(yaml), containers: [APPLICATION] };
  const pod = JSON.stringify({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'application' }, spec });
  const admitted = await kubectl('create --dry-run=server --warnings-as-errors -o json -f -', pod);
  return JSON.parse(admitted).spec.initContainers[0];
}

/** Resolves to the Service that `--url` names, and the port of the pods that it leads to. */
async function serviceOf({ args }: Sidecar) {
  const url = args[args.indexOf('--url') + 1]!;
  const [name, port] = url.split(':');
  const { clusterIP, ports } = (await get<Service>(`service/${name}`)).spec;
  return { url, clusterIP, targetPort: ports.find((each) => each.port === Number(port))!.targetPort };
}

/** Relays each connection to `first` while that pod runs, and otherwise to another. Resolves to its port. */
async function startService(cluster: Cluster, first: NodeProcess, targetPort: number): Promise<number> {
  const server = createServer((socket) => {
    const pod = cluster.running.includes(first) ? first : cluster.running[0];
    if (pod === undefined) socket.destroy();
    else pipeline(socket, connect(portOf(pod, targetPort), '127.0.0.1'), socket, () => {});
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
}

/** Runs the sidecar's command, and resolves when its startup probe passes. */
async function startSidecar(cluster: Cluster, first: NodeProcess) {
  const sidecar = await admitSidecar();
  const { url, clusterIP, targetPort } = await serviceOf(sidecar);
  const [servicePort, port] = [await startService(cluster, first, targetPort), await freePort()];
  const args = sidecar.args.map((word) => (word === url ? `127.0.0.1:${servicePort}` : word));
  // Kubernetes gives an application's containers such variables for each Service of the namespace.
  const env = { KVORUM_PORT: `tcp://${clusterIP}:${targetPort}`, KVORUM_SERVICE_HOST: clusterIP };
  const program = stopAfterTest(startKvorum([...args, '--port', `${port}`], { env }));
  const { httpGet } = sidecar.startupProbe;
  const http = `http://${POD_IP}:${port + httpGet.port - CLIENT_PORT}`;
  await until('the startup probe to pass', async () => {
    if (hasExited(program.child)) throw new Error(`the sidecar has exited: ${program.err}`);
    return (await fetch(http + httpGet.path).catch(() => null))?.ok === true;
  });
  return { program, port, metrics: async () => (await fetch(`${http}/metrics`)).text() };
}

describe.runIf([...CONTROL_PLANE_TOOLS, 'helm'].every(hasTool))('the sidecar', { timeout: 300_000 }, () => {
  beforeAll(async () => {
    plane = new ControlPlane();
    await plane.start();
    await kubectl(`create namespace ${NAMESPACE}`);
    await kubectl(`label namespace ${NAMESPACE} pod-security.kubernetes.io/enforce=restricted`);
    const flags = ['--namespace', NAMESPACE, '--set', 'networkPolicy.enabled=true'];
    await run('helm', ['install', 'kvorum', CHART, ...flags], { env: plane.environment });
  }, 240_000);
  afterAll(() => plane.stop());

  test('is admitted to a restricted namespace, and by the default network policy', async () => {
    const sidecar = await admitSidecar();
    expect(sidecar.restartPolicy).toBe('Always');
    const { targetPort: port } = await serviceOf(sidecar);
    expect((await get<{ spec: { ingress: object[] } }>('networkpolicy/kvorum')).spec.ingress).toContainEqual({
      from: [{ podSelector: {} }],
      ports: expect.arrayContaining([{ port, protocol: 'TCP' }]),
    });
  });

  test.each(['leader', 'follower'] as const)(
    'lets a client count exactly while the pods of leaders are deleted, if the Service leads to a %s',
    async (role) => {
      const set = await get<Resource>('statefulset/kvorum');
      const cluster = emptyCluster(['--cluster-secret', SECRET]);
      while (cluster.nodes.length < set.spec.replicas) await addPod(cluster, set);
      for (const pod of cluster.nodes) startPod(cluster, pod);
      for (const pod of cluster.nodes) await waitForReadiness(cluster, pod, /^200/);
      const { program, port, metrics } = await startSidecar(cluster, await cluster[role]());

      // This client never reconnects or retries.
      const client = await connectTo({ port });
      expect(await client.call('INCR', 'visits')).toMatch(/^-NOAUTH/);
      expect(await client.call('AUTH', SECRET)).toBe('OK');
      // The Service gives one link. The others go to the addresses that the pods announce.
      await until('links to all pods', async () => /^kvorum_gateway_nodes [34]$/m.test(await metrics()));
      let count = 0;
      async function countDuring(change: Promise<unknown>): Promise<void> {
        const progress = { isDone: false };
        const done = change.finally(() => (progress.isDone = true));
        while (!progress.isDone) expect(await client.call('INCR', 'visits')).toBe(++count);
        await done;
        expect(await client.call('INCR', 'visits')).toBe(++count);
      }

      // A deletion, and one whose grace period runs out.
      for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
        const pod = await cluster.leader();
        await countDuring(cluster.kill(pod, signal));
        startPod(cluster, pod);
        await countDuring(waitForReadiness(cluster, pod, /^200/));
      }
      const direct = await connectTo(await cluster.leader());
      await direct.call('AUTH', SECRET);
      expect(await direct.call('GET', 'visits')).toBe(`${count}`);
      expect(await program.stop('SIGTERM')).toMatchObject({ code: 0, err: '' });
    },
  );
});
