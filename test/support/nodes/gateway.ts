/** Starts `kvorum gateway` for tests and benchmarks. */
import { type Program, type ProgramOptions, startKvorum } from '../processes.ts';
import { until, waitFor } from '../wait.ts';

export class GatewayProcess {
  readonly program: Program;
  readonly port: number;
  readonly httpPort: number;

  private constructor(program: Program, port: number, httpPort: number) {
    this.program = program;
    this.port = port;
    this.httpPort = httpPort;
  }

  /** Resolves when the gateway listens. `nodes`: client ports on loopback. */
  static async listen(
    nodes: readonly { readonly port: number }[],
    args: readonly string[] = [],
    options?: ProgramOptions,
  ): Promise<GatewayProcess> {
    const url = nodes.map(({ port }) => `127.0.0.1:${port}`).join();
    const program = startKvorum(['gateway', '--url', url, '--port', '0', ...args], options);
    const [, port, httpPort] = await waitFor('the gateway', async () => {
      if (program.child.exitCode !== null) throw new Error(`the gateway has exited: ${program.err}`);
      return /clients at [\d.]+:(\d+), HTTP at [\d.]+:(\d+)/.exec(program.out) ?? undefined;
    });
    return new GatewayProcess(program, Number(port), Number(httpPort));
  }

  /** Resolves when the gateway has a node. */
  static async start(...args: Parameters<typeof GatewayProcess.listen>): Promise<GatewayProcess> {
    const gateway = await GatewayProcess.listen(...args);
    await until('a ready gateway', async () => (await gateway.get('/readyz')).ok);
    return gateway;
  }

  get(path: string): Promise<Response> {
    return fetch(`http://127.0.0.1:${this.httpPort}${path}`);
  }

  /** `series`: a name without `kvorum_gateway_`, with its labels. */
  async metric(series: string): Promise<number> {
    const lines = (await (await this.get('/metrics')).text()).split('\n');
    return Number(lines.find((line) => line.startsWith(`kvorum_gateway_${series} `))?.split(' ')[1]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.program.stop();
  }
}
