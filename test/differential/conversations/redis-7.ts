/** Lets Redis 7.0, which Debian 12 has, stand in for Redis 8. */
import type { Conversation, Step, View } from './conversation.ts';

/** Redis 7.0 has other errors for a blocked client whose group or stream is deleted. */
const lostGroup: View = (reply) => (/^-(?:NOGROUP|UNBLOCKED the stream)/.test(reply) ? '-NOGROUP' : reply);

export function forRedis7(conversation: Conversation): Conversation {
  const subscribers = new Set<string>();
  const steps = conversation.steps.flatMap((step): Step[] => {
    if (step.kind !== 'send') return [step];
    if (step.request.includes('SUBSCRIBE ')) subscribers.add(step.connection);
    // Redis 7.0 sends a client its own messages before the reply, or even inside that of EXEC.
    if (subscribers.has(step.connection) && /PUBLISH|(?:SET|DEL) %observed/.test(step.request)) return [];
    return [step.request.startsWith('XREADGROUP ') ? { ...step, view: lostGroup } : step];
  });
  return { ...conversation, steps };
}
