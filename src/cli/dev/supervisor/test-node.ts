/** One node of `kvorum/testing`, as its supervisor sees it. */
import { pathToFileURL } from 'node:url';
import { Caller, sendToParent } from '../../../common/ipc.ts';
import { allocatorVariables } from '../../../memory/process-memory.ts';
import { programFile } from '../../../server/package-files.ts';
import type { LogLine, Ports } from '../../../test-server/protocol.ts';
import { nodeFlagsFor } from '../../own-process.ts';
import { NodeProcess } from '../node-process.ts';
import type { Forwarder } from './forwarder.ts';
import type { ReplyLost } from './node-lost-reply.ts';
import type { NodeControls } from './node-controls.ts';

const PRELOAD = pathToFileURL(programFile('cli/dev/supervisor/preload')).href;
/** More than a start allocates, so that no full garbage collection delays it. */
const INITIAL_OLD_SPACE = '--initial-old-space-size=64';
/** A line of the file that holds the directives of the option `args`. */
const ARGS_LOCATION = /\S*args\.conf:\d+/g;
/** Lines of the log that explain an exit without an error message. */
const LAST_LINES = 3;

export class TestNode {
  readonly id: string;
  readonly ports: Ports;
  readonly #process: NodeProcess;
  /** Takes the connections of the other nodes, if there are any. */
  forwarder: Forwarder | null = null;
  #caller: Caller<NodeControls> | null = null;
  /** Resolves when the current process has exited. */
  exited: Promise<void> = Promise.resolve();
  isExiting = false;
  /** Why the last process has exited, unless it was told to. */
  failure: string | null = null;
  isFrozen = false;
  isIsolated = false;
  onReplyLost: () => void = () => {};

  constructor(id: string, ports: Ports, flags: readonly string[], memory: number) {
    this.id = id;
    this.ports = ports;
    this.#process = new NodeProcess({
      flags,
      execArgv: [...nodeFlagsFor(memory), INITIAL_OLD_SPACE, '--import', PRELOAD],
      env: allocatorVariables(memory),
      stdio: ['pipe', 'pipe', 'pipe', 'ipc'],
    });
  }

  get isRunning(): boolean {
    return this.#caller !== null && !this.isExiting;
  }

  /** Whether the node can take part in the cluster. */
  get isAvailable(): boolean {
    return this.isRunning && !this.isFrozen && !this.isIsolated;
  }

  get controls(): Caller<NodeControls> {
    if (this.#caller === null) throw new Error(`${this.id} is not running; call start() first`);
    return this.#caller;
  }

  /** Starts the process unless there is one. */
  async launch(): Promise<void> {
    if (this.#caller === null) this.exited = this.#run();
    await this.forwarder?.listen();
  }

  async #run(): Promise<void> {
    const errors: string[] = [];
    let last: string[] = [];
    const running = this.#process.run((line, isError) => {
      if (isError) errors.push(line.replaceAll(ARGS_LOCATION, 'option args'));
      else last = [...last, line].slice(-LAST_LINES);
      sendToParent({ node: this.id, line } satisfies LogLine);
    });
    const { child } = this.#process;
    this.failure = null;
    this.#caller = child && new Caller(child);
    child?.on('message', ({ isReplyLost }: Partial<ReplyLost>) => isReplyLost && this.onReplyLost());
    const end = await running.catch(String);
    const failure = `${this.id} has exited (${end}): ${(errors.length > 0 ? errors : last).join('\n')}`;
    this.forwarder?.refuse();
    this.#caller?.fail(failure);
    if (!this.isExiting) this.failure = failure;
    [this.#caller, this.isExiting, this.isFrozen] = [null, false, false];
  }

  /** Resolves when the process has exited. */
  end(how: 'kill' | 'stop'): Promise<void> {
    if (this.#caller === null) return this.exited;
    this.isExiting = true;
    if (how === 'stop') this.#process.stop();
    else {
      // Refused connections tell the others that they need not wait for this node.
      this.forwarder?.refuse();
      this.#process.child?.kill('SIGKILL');
    }
    return this.exited;
  }

  setFrozen(isFrozen: boolean): void {
    if (!this.isRunning) throw new Error(`${this.id} is not running; call start() first`);
    if (process.platform === 'win32')
      throw new Error('Windows cannot freeze a process; use kill() or isolate()');
    this.#process.child?.kill(isFrozen ? 'SIGSTOP' : 'SIGCONT');
    this.isFrozen = isFrozen;
    if (isFrozen) this.#caller?.rejectPending(`${this.id} is frozen`);
  }
}
