/** Locks and reads all machines, and checks that they and the folder belong together. */
import { CliError } from '../../common/cli-error.ts';
import { dataDirIn, ownerOf } from '../init/templates.ts';
import { checkBinding } from './addresses.ts';
import type { ApplyFlags } from './flags.ts';
import { type MachineState, readState } from './remote.ts';
import { type SshConnection, Unreachable } from './ssh.ts';
import type { DesiredNode, Source } from './source.ts';

export interface SurveyedNode extends DesiredNode {
  /** Its machine at the start of this run. */
  readonly installed: MachineState;
  readonly ssh: SshConnection;
}

export async function survey(
  { plan, nodes }: Source,
  flags: ApplyFlags,
  logIn: typeof SshConnection.open,
): Promise<SurveyedNode[]> {
  const { skip = [] } = flags;
  const names = nodes.map(({ name }) => name);
  const included = nodes.filter(({ name }) => !skip.includes(name));
  if (included.length === 0 || skip.some((name) => !names.includes(name)))
    throw new CliError(`--skip: specify some of ${names.join(', ')}`);
  const surveyed: SurveyedNode[] = [];
  // All copies of the folder take the locks in the same order.
  for (const node of included.sort((one, other) =>
    one.name.localeCompare(other.name, 'en', { numeric: true }),
  )) {
    const ssh = await logIn(node.host).catch((error: unknown) => {
      if (!(error instanceof Unreachable)) throw error;
      throw new CliError(
        `${error.message}; correct its address in cluster.json, or pass --skip ${node.name} if it is down`,
      );
    });
    const installed = await readState(ssh, dataDirIn(node.files['kvorum.conf']));
    checkOwner({ ...node, ssh, installed }, plan.id);
    await checkBinding(node, ssh);
    surveyed.push({ ...node, ssh, installed });
  }
  checkData(surveyed, flags);
  return surveyed;
}

function checkOwner({ name, host, installed }: SurveyedNode, id: string): void {
  const owner = ownerOf(installed.files['node.conf']);
  if (owner === null) return;
  if (owner.id !== id)
    throw new CliError(
      `${host} belongs to another cluster than this folder; use its folder, or recreate that with kvorum init --rebuild ${host}`,
    );
  if (owner.name !== name)
    throw new CliError(
      `${host} is ${owner.name}, not ${name}; correct cluster.json or, if ${owner.name} was removed, stop it and move /etc/kvorum and its data directory away`,
    );
}

function checkData(nodes: readonly SurveyedNode[], { newCluster, restore }: ApplyFlags): void {
  const withData = nodes.filter(({ installed }) => installed.identity !== null);
  const namesOf = (some: readonly SurveyedNode[]): string => some.map(({ name }) => name).join(', ');
  const clusters = Map.groupBy(withData, ({ installed }) => installed.identity?.clusterId);
  if (clusters.size > 1)
    throw new CliError(
      `the machines have the data of different clusters (${Array.from(clusters.values(), namesOf).join('; ')}). After a recovery or a restore, stop the other nodes and move their data directories away`,
    );
  if (restore !== undefined && withData.length > 0)
    throw new CliError(
      `there is data on ${namesOf(withData)}; leave out --restore to keep it, or stop all nodes and move their data directories away`,
    );
  // install.sh looks for data in the previous directory too.
  const changesDirectory = ({ files, installed }: SurveyedNode): boolean =>
    installed.isServing && dataDirIn(files['kvorum.conf']) !== dataDirIn(installed.files['kvorum.conf']);
  if (withData.length === 0 && !nodes.some(changesDirectory) && restore === undefined && !newCluster)
    throw new CliError(
      'no machine has data; mount their disks, pass --restore to start from the backups, or pass --new-cluster to start empty',
    );
}
