/**
 * A real Kubernetes control plane on loopback: etcd, the API server, the controllers of StatefulSets,
 * disruption budgets and volumes, and optionally the scheduler. There is no kubelet, so no pod runs, and a
 * test sets the status of pods itself.
 */
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Agent, fetch } from 'undici';
import { freePort } from '../../../support/ports.ts';
import { hasExited, Program, run } from '../../../support/processes.ts';
import { until } from '../../../support/wait.ts';

export const CONTROL_PLANE_TOOLS: readonly string[] = [
  'etcd',
  'kube-apiserver',
  'kube-controller-manager',
  'kube-scheduler',
  'kubectl',
];

const CLIENT_FLAGS = { kubeconfig: 'config', 'leader-elect': false, 'secure-port': 0 };

export class ControlPlane {
  readonly #folder = mkdtempSync(join(tmpdir(), 'kvorum-kubernetes-'));
  readonly #programs: Program[] = [];
  readonly #token = randomUUID();
  #url = '';
  #agent: Agent | undefined;

  /** Environment that makes kubectl use this control plane and ignore the user's settings. */
  get environment(): NodeJS.ProcessEnv {
    return { PATH: process.env['PATH'], HOME: this.#folder, KUBECONFIG: join(this.#folder, 'config') };
  }

  async start(): Promise<void> {
    const port = await freePort(3);
    const [etcd, peer, token] = [`http://127.0.0.1:${port + 1}`, `http://127.0.0.1:${port + 2}`, this.#token];
    this.#url = `https://127.0.0.1:${port}`;
    const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
    const server = { server: this.#url, 'certificate-authority': 'apiserver.crt' };
    const files = {
      'accounts.key': privateKey.export({ type: 'pkcs1', format: 'pem' }),
      tokens: `${token},admin,admin,system:masters\n`,
      config: JSON.stringify({
        apiVersion: 'v1',
        kind: 'Config',
        clusters: [{ name: 'test', cluster: server }],
        users: [{ name: 'test', user: { token } }],
        contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
        'current-context': 'test',
      }),
    };
    for (const [name, content] of Object.entries(files)) writeFileSync(join(this.#folder, name), content);
    this.#launch('etcd', {
      'data-dir': 'etcd',
      'listen-client-urls': etcd,
      'advertise-client-urls': etcd,
      'listen-peer-urls': peer,
      'initial-advertise-peer-urls': peer,
      'initial-cluster': `default=${peer}`,
    });
    this.#launch('kube-apiserver', {
      'etcd-servers': etcd,
      'bind-address': '127.0.0.1',
      'advertise-address': '127.0.0.1',
      'secure-port': port,
      'endpoint-reconciler-type': 'none',
      'cert-dir': '.',
      'token-auth-file': 'tokens',
      'authorization-mode': 'RBAC',
      'service-cluster-ip-range': '10.0.0.0/24',
      'service-account-issuer': server.server,
      'service-account-key-file': 'accounts.key',
      'service-account-signing-key-file': 'accounts.key',
      'disable-admission-plugins': 'ServiceAccount,TaintNodesByCondition,StorageObjectInUseProtection',
    });
    await until('the API server', async () => {
      for (const { child, err } of this.#programs) if (hasExited(child)) throw new Error(err.slice(-3000));
      return (await this.get('/readyz').catch(() => '')) === 'ok';
    });
    this.#launch('kube-controller-manager', {
      ...CLIENT_FLAGS,
      controllers: 'statefulset,disruption,persistentvolume-binder',
    });
  }

  /** Resolves to the body of the response. For polling, which takes much more CPU time with kubectl. */
  async get(path: string): Promise<string> {
    const ca = readFileSync(join(this.#folder, 'apiserver.crt'), 'utf8');
    // The API server writes the file while it starts.
    if (ca === '') return '';
    this.#agent ??= new Agent({ connect: { ca } });
    const headers = { authorization: `Bearer ${this.#token}` };
    return (await fetch(this.#url + path, { dispatcher: this.#agent, headers })).text();
  }

  startScheduler(): void {
    this.#launch('kube-scheduler', CLIENT_FLAGS);
  }

  /** Sets the pod's readiness, as a kubelet would. */
  async setReady(namespace: string, pod: string, isReady: boolean): Promise<void> {
    const lastTransitionTime = new Date().toISOString();
    const conditions = [{ type: 'Ready', status: isReady ? 'True' : 'False', lastTransitionTime }];
    const patch = JSON.stringify({ status: { phase: 'Running', conditions } });
    await this.kubectl(['-n', namespace, 'patch', 'pod', pod, '--subresource=status', '-p', patch]);
  }

  /** Resolves to the output. */
  kubectl(args: readonly string[], input = ''): Promise<string> {
    return run('kubectl', args, { env: this.environment, input });
  }

  async stop(): Promise<void> {
    for (const program of this.#programs.toReversed()) await program.stop();
    rmSync(this.#folder, { recursive: true });
  }

  #launch(program: string, flags: Readonly<Record<string, string | number | boolean>>): void {
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
    this.#programs.push(new Program(program, args, { cwd: this.#folder, env: this.environment }));
  }
}
