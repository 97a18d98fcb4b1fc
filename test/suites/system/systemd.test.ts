/**
 * A real node sends notifications through the real `systemd-notify`. A Python script stands in for systemd.
 */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { hasTool } from '../../support/tools.ts';
import { Program } from '../../support/processes.ts';
import { emptyCluster, stopAfterTest } from '../../support/resources.ts';

const LISTENER = `
import socket, sys
listener = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
listener.bind(sys.argv[1])
print('listening')
while True: print(listener.recv(4096).decode())`;

test.skipIf(!hasTool('systemd-notify') || !hasTool('python3'))(
  'a node notifies systemd of its startup status and readiness',
  async () => {
    const cluster = emptyCluster();
    const [first, second] = (await cluster.addPeers(2)) as [NodeProcess, NodeProcess];
    const path = `${first.directory}.socket`;
    const listener = stopAfterTest(new Program('python3', ['-uc', LISTENER, path]));
    await listener.prints('listening');

    first.env = { NOTIFY_SOCKET: path, WATCHDOG_USEC: '2000000' };
    const { pid } = cluster.spawn(first);

    await listener.prints('STATUS=founding: waiting for n2');
    expect(listener.out).toContain('EXTEND_TIMEOUT_USEC=');
    expect(listener.out).not.toContain('READY=1');

    // The shell that relays the notifications is restarted when it dies.
    const shell = Number(readFileSync(`/proc/${pid}/task/${pid}/children`, 'latin1'));
    expect(shell).toBeGreaterThan(1);
    process.kill(shell, 'SIGKILL');
    await cluster.launch(second);
    await listener.prints('READY=1');
    await listener.prints('WATCHDOG=1');

    expect(await cluster.kill(first, 'SIGTERM')).toBe(0);
    await listener.prints('STOPPING=1');
  },
);
