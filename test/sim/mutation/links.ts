/** The rules that make a gateway's failover exact. */
import type { TestedMutation } from './mutations.ts';

const SIMULATOR = { test: 'test/sim/links/links.test.ts', title: 'a node that never fails' };
const CLIENT = 'server/links/linked-client.ts';

export const LINK_GUARDS: readonly TestedMutation[] = [
  {
    name: 'link-attempt-fence',
    fault: 'an earlier attempt of a client can still write',
    file: 'store/replicated/linked-writes.ts',
    find: 'write.attempt < sender.attempt',
    replace: 'false',
    test: 'src/store/replicated/linked-writes.test.ts',
    title: 'are fenced',
  },
  {
    name: 'link-term-fence',
    fault: 'an attempt outlives its term',
    file: CLIENT,
    find: 'this.#link.port.engine.term !== this.#opening.term',
    replace: 'false',
    test: 'src/server/links/link.test.ts',
    title: 'in a later term',
  },
  {
    name: 'link-repeat',
    fault: 'a write that is sent again runs again',
    file: 'store/replicated/linked-writes.ts',
    find: 'write.position > sender.last',
    replace: 'true',
    ...SIMULATOR,
  },
  {
    name: 'link-acknowledgement',
    fault: 'a reply is dropped when it is sent, instead of when it has arrived',
    file: CLIENT,
    find: 'acknowledged: this.#acknowledged',
    replace: 'acknowledged: this.#reported',
    ...SIMULATOR,
  },
  {
    name: 'link-read-acknowledgement',
    fault: 'a write does not wait until an earlier read is acknowledged',
    file: CLIENT,
    find: 'this.#unkeptEnd > this.#acknowledged',
    replace: 'false',
    ...SIMULATOR,
  },
  {
    name: 'link-kept-read',
    fault: 'the reply to a read is not kept, although a write follows',
    file: CLIENT,
    find: 'read.once = this.#idOf(this.#readEnds.pop() ?? 0)',
    replace: 'this.#readEnds.pop()',
    ...SIMULATOR,
  },
  {
    name: 'link-resent-read',
    fault: 'a read that is sent again ignores its kept reply',
    file: CLIENT,
    find: 'else if (this.#end < this.#opening.resent)',
    replace: 'else if (false)',
    test: 'src/server/links/link.test.ts',
    title: 'without the write after it',
  },
  {
    name: 'link-resent-pop',
    fault: 'a pop that is sent again blocks without looking for its kept reply',
    file: 'server/engine/blocking/idle-batches.ts',
    find: '&& request.once.isResent',
    replace: '&& false',
    ...SIMULATOR,
  },
  {
    name: 'link-alone',
    fault: 'requests start while a change of state is in progress',
    file: CLIENT,
    find: 'this.#isAlone && !pipeline.idle',
    replace: 'false',
    ...SIMULATOR,
  },
  {
    name: 'link-messages',
    fault: 'a subscriber does not get the messages that it has missed',
    file: 'server/links/recent-messages.ts',
    find: 'missed.push(messages);',
    replace: '',
    ...SIMULATOR,
  },
];
