/**
 * Reports to systemd, for a unit with `Type=notify`: see sd_notify(3).
 *
 * systemd listens on a Unix datagram socket, which Node can't open, so `systemd-notify` sends the messages.
 * Starting a program copies the page tables of the process and holds up the event loop, the longer the more
 * data there is. So one shell is started before the data is loaded, and runs `systemd-notify` for each line
 * that it reads. The shell sends nothing by itself: when the event loop hangs, systemd ends the node.
 */
import { spawn } from 'node:child_process';
import type { Writable } from 'node:stream';
import type { Logger } from 'pino';

/** Outlives signals to the whole group, and ends when the node closes the pipe or a message can't be sent. */
const RELAY = `trap '' TERM INT HUP; while IFS= read -r line; do systemd-notify "$line" || exit; done`;
/** Time between two looks at the node, until it is ready and afterwards. */
const STARTING_LOOK_MS = 100;
const RUNNING_LOOK_MS = 1000;
/** Signs of life per `WatchdogSec`. */
const BEATS_PER_TIMEOUT = 4;
/** The watchdog begins with READY. Until then each sign of life extends the start by this time. */
const START_TIMEOUT_MS = 60_000;
/** Pause before a shell that has ended is replaced. Doubles up to the maximum while shells keep ending. */
const RETRY_MS_MIN = 1000;
const RETRY_MS_MAX = 3_600_000;
/** systemd drops messages of more than 4096 bytes. */
const STATUS_CHARS_MAX = 1000;

/** Sends one assignment, such as `READY=1`. Returns whether it is on its way. */
export type Send = (message: string) => boolean;

/** Decides what systemd is told, and when. */
export class Notifier {
  /** Returns why the node is not ready; `null` when it is. */
  obstacle: () => string | null = () => 'starting';
  readonly #send: Send;
  readonly #watchdogMs: number;
  #timer: NodeJS.Timeout | undefined;
  #ready = false;
  #status = '';
  #beatAt = -Infinity;

  /** `watchdogMs`: `Infinity` without a watchdog. */
  constructor(send: Send, watchdogMs: number) {
    this.#send = send;
    this.#watchdogMs = watchdogMs;
    this.#look();
  }

  /** Says everything again, after messages may have been lost. */
  repeat(): void {
    this.#status = '';
    this.#beatAt = -Infinity;
  }

  stopping(): void {
    clearTimeout(this.#timer);
    this.#send('STOPPING=1');
  }

  #look(): void {
    const obstacle = this.obstacle();
    this.#ready ||= obstacle === null;
    const status = (obstacle ?? 'serving').replace(/\p{Cc}/gu, ' ').slice(0, STATUS_CHARS_MAX);
    if (status !== this.#status && this.#send(`STATUS=${status}`) && (!this.#ready || this.#send('READY=1')))
      this.#status = status;
    const beatMs = (this.#ready ? this.#watchdogMs : START_TIMEOUT_MS) / BEATS_PER_TIMEOUT;
    const beat = this.#ready ? 'WATCHDOG=1' : `EXTEND_TIMEOUT_USEC=${START_TIMEOUT_MS * 1000}`;
    const now = performance.now();
    if (now - this.#beatAt >= beatMs && this.#send(beat)) this.#beatAt = now;
    const lookMs = Math.min(beatMs, this.#ready ? RUNNING_LOOK_MS : STARTING_LOOK_MS);
    this.#timer = setTimeout(() => this.#look(), lookMs).unref();
  }
}

/** Begins to report. Returns `null` unless systemd listens. */
export function notifySystemd(log: Logger): Notifier | null {
  const { NOTIFY_SOCKET = '', WATCHDOG_USEC, PATH } = process.env;
  if (NOTIFY_SOCKET === '') return null;
  let input: Writable | null = null;
  let retryMs = RETRY_MS_MIN;
  const startShell = (): void => {
    const began = performance.now();
    const ended = (): void => {
      input = null;
      log.warn('systemd-notify failed, so systemd may stop this node; see that the program is on the PATH');
      if (performance.now() - began > START_TIMEOUT_MS) retryMs = RETRY_MS_MIN;
      setTimeout(() => {
        startShell();
        notifier.repeat();
      }, retryMs).unref();
      retryMs = Math.min(2 * retryMs, RETRY_MS_MAX);
    };
    try {
      // No inherited output: starting a program would make it blocking, for this process, too.
      const env = { NOTIFY_SOCKET, PATH };
      const shell = spawn('/bin/sh', ['-c', RELAY], { env, stdio: ['pipe', 'ignore', 'ignore'] });
      shell.on('error', () => {});
      input = shell.stdin.on('error', () => {});
      shell.on('close', ended);
    } catch {
      ended();
    }
  };
  startShell();
  const send: Send = (message) => {
    // The pipe is the only queue.
    if (input === null || input.writableLength > 0) return false;
    input.write(`${message}\n`);
    return true;
  };
  const watchdogMs = Number(WATCHDOG_USEC) / 1000;
  const notifier = new Notifier(send, watchdogMs > 0 ? watchdogMs : Infinity);
  return notifier;
}
