/**
 * Lets `kvorum/testing` tell the connections in its process which leases it has ended. They would otherwise
 * learn that only at their next renewal. A channel also reaches other copies of this module.
 */
import { channel } from 'node:diagnostics_channel';

const CHANNEL = channel('kvorum:ended-leases');

interface EndedLeases {
  /** The HTTP ports of the server or cluster. */
  readonly ports: readonly number[];
  readonly ids: readonly number[];
}

export function announceEndedLeases(ended: EndedLeases): void {
  CHANNEL.publish(ended);
}

/** Returns a function that removes the listener. */
export function onEndedLeases(
  ports: readonly number[],
  listener: (ids: readonly number[]) => void,
): () => void {
  const onMessage = (message: unknown): void => {
    const ended = message as EndedLeases;
    if (ports.some((port) => ended.ports.includes(port))) listener(ended.ids);
  };
  CHANNEL.subscribe(onMessage);
  return () => void CHANNEL.unsubscribe(onMessage);
}
