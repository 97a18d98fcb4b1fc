/**
 * Rolls out the manifest with real Kubernetes controllers. Each test continues from the state that the
 * previous one left.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { hasTool } from '../../../support/tools.ts';
import { Program } from '../../../support/processes.ts';
import { folder, stopAfterTest } from '../../../support/resources.ts';
import { until } from '../../../support/wait.ts';
import { CONTROL_PLANE_TOOLS, ControlPlane } from './control-plane.ts';
import { manifestOf } from './pods.ts';

const MANIFEST = readFileSync('deploy/kubernetes/kvorum.yaml', 'utf8').replace(
  /minReadySeconds: \d+/,
  'minReadySeconds: 1',
);
const NAMESPACE = ['--namespace', 'shop'];
const PODS = ['kvorum-0', 'kvorum-1', 'kvorum-2'];

let plane: ControlPlane;

const kubectl = (...args: string[]): Promise<string> => plane.kubectl([...NAMESPACE, ...args]);
const field = (resource: string, path: string): Promise<string> =>
  kubectl('get', resource, '-o', `jsonpath={${path}}`);

/** Resolves when the controller has acted on the manifest. */
async function apply(tag: string, manifest = MANIFEST): Promise<void> {
  await plane.kubectl([...NAMESPACE, 'apply', '-f', '-'], manifest.replace('kvorum:local', `kvorum:${tag}`));
  const generation = await field('statefulset/kvorum', '.metadata.generation');
  await kubectl(
    'wait',
    'statefulset/kvorum',
    `--for=jsonpath={.status.observedGeneration}=${generation}`,
    '--timeout=90s',
  );
}

/** Waits until the pods have the images with these tags. */
function podsHave(...tags: string[]): Promise<void> {
  const images = tags.map((tag) => `kvorum:${tag}`).join(' ');
  return until(images, async () => (await field('pods', '.items[*].spec.containers[0].image')) === images);
}

const setReady = (pod: string, isReady: boolean): Promise<void> => plane.setReady('shop', pod, isReady);

async function rollout(timeoutS: number): Promise<{ code: unknown; output: string }> {
  const env = { ...plane.environment, ROLLOUT_TIMEOUT: `${timeoutS}` };
  const script = stopAfterTest(new Program('deploy/kubernetes/rollout.sh', NAMESPACE, { env }), 'SIGTERM');
  const { code, out, err } = await script.ended;
  return { code, output: out + err };
}

test.each([
  ['fails if it may list them', 'yes', 1, ''],
  ['covers the first shard if it may not', 'no', 0, 'all 0 pods of kvorum are up to date and ready\n'],
])('a rollout that cannot list the StatefulSets %s', async (_name, isAllowed, code, out) => {
  const directory = folder();
  const stub = `#!/bin/sh
case "$1 $2" in
  'get statefulsets') exit 1 ;;
  'get statefulset') echo 'shop 1 0 _1 _0 revision' ;;
  'auth can-i') echo ${isAllowed}; [ ${isAllowed} = yes ] ;;
esac
`;
  writeFileSync(`${directory}/kubectl`, stub, { mode: 0o755 });
  const env = { PATH: `${directory}:/usr/bin:/bin` };
  expect(await new Program('deploy/kubernetes/rollout.sh', [], { env }).ended).toMatchObject({ code, out });
});

test.each([
  ['kvorum-2-5be0c27a', [1, 0, 2]],
  ['kvorum-1', [2, 0, 1]],
  ['kvorum-20', [2, 1, 0]],
])('a rollout under the leader %s replaces the pods in the order %j', async (leader, order) => {
  const directory = folder();
  const stub = `#!/bin/sh
cd '${directory}'
case "$1 $2" in
  'get statefulset') echo 'shop 1 3 _1 _3 new' ;;
  'get pods') for pod in ${PODS.join(' ')}; do echo "$pod uid $(cat $pod || echo old) _True"; done ;;
  'create --raw') cat >/dev/null; echo new >"$(basename "$(dirname "$3")")" ;;
  exec*) echo '${leader}  leader  4  ok' ;;
esac
`;
  writeFileSync(`${directory}/kubectl`, stub, { mode: 0o755 });
  const env = { PATH: `${directory}:/usr/bin:/bin` };
  const { out } = await new Program('deploy/kubernetes/rollout.sh', [], { env }).ended;
  expect(out.match(/(?<=replacing kvorum-)\d/g)!.map(Number)).toEqual(order);
});

describe.runIf(CONTROL_PLANE_TOOLS.every(hasTool))('a Kubernetes rolling update', () => {
  beforeAll(async () => {
    plane = new ControlPlane();
    await plane.start();
    await plane.kubectl(['create', 'namespace', 'shop']);
    // Simulates an installation by a release whose manifest used the default update strategy.
    await apply('1', MANIFEST.replace(/^ {2}updateStrategy:.*\n/m, ''));
    await podsHave('1', '1', '1');
    for (const pod of PODS) await setReady(pod, true);
  }, 240_000);
  afterAll(() => plane.stop());

  test('the manifest is valid for a new installation', async () => {
    expect(await plane.kubectl(['apply', '--dry-run=server', '-f', '-'], MANIFEST)).toContain(
      'statefulset.apps/kvorum created',
    );
  });

  test('replaces a pod that is down first, and no other while it stays down', async () => {
    await setReady('kvorum-0', false);
    await apply('2');
    expect(await field('pods', '.items[*].spec.containers[0].image')).toBe('kvorum:1 kvorum:1 kvorum:1');
    await kubectl('wait', 'pdb/kvorum', '--for=jsonpath={.status.currentHealthy}=2', '--timeout=90s');
    const { code, output } = await rollout(2);
    expect([code, output.match(/^replacing .*/gm)]).toEqual([1, ['replacing kvorum-0']]);
    await podsHave('2', '1', '1');
  });

  test('replaces no pod while two are down, because of the disruption budget', async () => {
    await setReady('kvorum-1', false);
    await kubectl('wait', 'pdb/kvorum', '--for=jsonpath={.status.currentHealthy}=1', '--timeout=90s');
    expect(await rollout(0)).toEqual({ code: 1, output: expect.stringContaining('disruption budget') });
    await podsHave('2', '1', '1');
  });

  test('stops at a new pod that does not become ready', async () => {
    for (const pod of PODS) await setReady(pod, true);
    await kubectl(
      'wait',
      'statefulset/kvorum',
      '--for=jsonpath={.status.availableReplicas}=3',
      '--timeout=90s',
    );
    await kubectl('wait', 'pdb/kvorum', '--for=jsonpath={.status.disruptionsAllowed}=1', '--timeout=90s');
    // A finalizer keeps the pod terminating, as a real pod does for seconds. If the disruption budget's
    // controller never saw that state, it would wait for two minutes.
    await kubectl('patch', 'pod', 'kvorum-2', '-p', '{"metadata":{"finalizers":["example.com/stopping"]}}');
    expect((await rollout(1)).output.match(/^replacing .*/gm)).toEqual(['replacing kvorum-2']);
    await until(
      'the disruption budget to be updated',
      async () => (await field('pdb/kvorum', '.status.disruptedPods')) === '',
    );
    await kubectl('patch', 'pod', 'kvorum-2', '-p', '{"metadata":{"finalizers":null}}');
    await podsHave('2', '1', '2');
    expect(await rollout(1)).toEqual({
      code: 1,
      output: expect.stringMatching(/^waiting: not ready: kvorum-2\n/),
    });
    await podsHave('2', '1', '2');
  });

  test('can be rolled back one pod at a time', async () => {
    await kubectl('rollout', 'undo', 'statefulset/kvorum');
    const running = rollout(90);
    await podsHave('2', '1', '1');
    await setReady('kvorum-2', true);
    await podsHave('1', '1', '1');
    await setReady('kvorum-0', true);
    const { code, output } = await running;
    expect([code, output.match(/^replacing .*/gm)]).toEqual([
      0,
      ['replacing kvorum-2', 'replacing kvorum-0'],
    ]);
  });

  test('continues with further shards, each of which has its own disruption budget', async () => {
    const applyShard = (name: string, tag: string): Promise<string> =>
      plane.kubectl(
        [...NAMESPACE, 'apply', '-f', '-'],
        manifestOf(name)
          .replace(/minReadySeconds: \d+/, 'minReadySeconds: 1')
          .replace('kvorum:local', `kvorum:${tag}`),
      );
    const tags = Array.from({ length: 9 }, () => '1');
    for (const name of ['s2', 's3']) await applyShard(name, '1');
    await podsHave(...tags);
    const pods = await kubectl('get', 'pods', '-l', 'app.kubernetes.io/part-of=kvorum', '-o', 'name');
    expect(pods.match(/pod\//g)).toHaveLength(9);
    for (const pod of pods.match(/kvorum-s\d-\d/g)!) await setReady(pod, pod !== 'kvorum-s3-1');
    await kubectl('wait', 'pdb/kvorum-s2', '--for=jsonpath={.status.disruptionsAllowed}=1', '--timeout=90s');
    await kubectl('wait', 'pdb/kvorum-s3', '--for=jsonpath={.status.currentHealthy}=2', '--timeout=90s');
    await applyShard('s3', '2');
    const running = rollout(90);
    await podsHave(...tags.with(7, '2'));
    await applyShard('s3', '1');
    await podsHave(...tags);
    await setReady('kvorum-s3-1', true);
    const { code, output } = await running;
    expect([code, output.match(/(?<=pods of )\S+/g)]).toEqual([0, ['kvorum', 'kvorum-s2', 'kvorum-s3']]);
  });
});
