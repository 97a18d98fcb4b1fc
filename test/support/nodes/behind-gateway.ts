/**
 * An installed cluster that clients reach only through a gateway with TLS. The `port` of every initial member
 * is that of the gateway, so a test that was written for plain clients of nodes runs unchanged.
 */
import { registerLog } from '../node-logs.ts';
import type { Cluster, NodeProcess } from './cluster.ts';
import type { GatewayProcess } from './gateway.ts';
import { InstalledCluster } from './installed.ts';

export class BehindGateway extends InstalledCluster {
  readonly #ownPorts = new Map<NodeProcess, number>();
  #gateway: GatewayProcess | undefined;

  override async addPeers(...args: Parameters<Cluster['addPeers']>): Promise<NodeProcess[]> {
    for (const node of await super.addPeers(...args)) this.#ownPorts.set(node, node.port);
    return this.nodes;
  }

  override async launchAll(nodes?: readonly NodeProcess[]): Promise<void> {
    await super.launchAll(nodes);
    if (this.#gateway !== undefined) return;
    const [cert, key] = [this.file('n1', 'node.crt'), this.file('n1', 'node.key')];
    const { program, port } = (this.#gateway = await this.startGateway(
      '--listen-cert',
      cert,
      '--listen-key',
      key,
    ));
    registerLog('gateway', () => program.out + program.err);
    for (const node of this.nodes) Object.assign(node, { port });
  }

  protected override argumentsOf(node: NodeProcess): string[] {
    return super.argumentsOf({ ...node, port: this.#ownPorts.get(node) ?? node.port });
  }

  override async destroy(): Promise<void> {
    await this.#gateway?.program.stop();
    await super.destroy();
  }
}
