/** The latest events of this node, taken from its log lines. */
import { AUDIT_TOPIC, type LogRecord } from '../logging/log-text.ts';
import { EVENTS_PER_KIND_MAX, type TimelineEvent } from './views.ts';
import { LIMIT_TOPIC } from '../activity/limit-log.ts';

export const TEXT_CHARS_MAX = 1000;
const [INFO, WARN] = [30, 40];

export class Timeline {
  readonly #byKind = new Map<TimelineEvent['kind'], TimelineEvent[]>();

  get events(): TimelineEvent[] {
    return [...this.#byKind.values()].flat();
  }

  add(event: TimelineEvent): void {
    const events = this.#byKind.getOrInsertComputed(event.kind, () => []);
    if (events.push(event) > EVENTS_PER_KIND_MAX) events.shift();
  }

  readonly logged = (record: LogRecord): void => {
    const { level, time, msg = '', node: _node, err: _err, reqId: _reqId, topic: _topic, ...fields } = record;
    const details = Object.entries(fields).flatMap(([name, value]) =>
      typeof value === 'number' || (typeof value === 'string' && value !== '') ? [`${name}=${value}`] : [],
    );
    this.add({
      at: time,
      kind: kindOf(record),
      level: level === INFO ? 'info' : level === WARN ? 'warning' : 'error',
      message: 'voters' in fields ? 'the members change' : cut(msg),
      details: cut(details.join(' ')),
    });
  };
}

/**
 * Classifies a log line by its fields. Lines without a distinctive field are classified by their `topic`
 * field.
 */
function kindOf(fields: LogRecord): TimelineEvent['kind'] {
  if (fields['topic'] === AUDIT_TOPIC) return 'audit';
  if ('alarm' in fields) return 'alarm';
  if ('refused' in fields || fields['topic'] === LIMIT_TOPIC) return 'refusal';
  if (fields['topic'] === 'stall') return 'stall';
  if ('leader' in fields || fields['topic'] === 'leadership') return 'election';
  if ('voters' in fields || 'peer' in fields) return 'member';
  return fields['topic'] === 'snapshot' || fields['topic'] === 'backup' ? 'snapshot' : 'other';
}

/** Truncates the text. The result is a copy, because a slice would keep the whole text in memory. */
function cut(text: string): string {
  return text.length <= TEXT_CHARS_MAX ? text : structuredClone(`${text.slice(0, TEXT_CHARS_MAX - 1)}…`);
}
