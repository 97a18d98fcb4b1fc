/**
 * The FORMAT option of JSON.GET and JSON.ARRPOP, which returns values as native RESP types instead of JSON
 * text.
 *
 * Redis rejects the option in RESP2. In kvorum a command's behaviour cannot depend on its client's protocol,
 * so RESP2 clients get the usual equivalents of maps, doubles and booleans.
 */
import { rejectWith } from '../errors.ts';
import type { Work } from '../json/limits.ts';
import { type Layout, printJson } from '../json/print.ts';
import { Container, isNumber, type Json, memoryOf } from '../json/value.ts';
import type { ReplyWriter } from '../reply.ts';
import { writeNumber } from './json-call.ts';

/**
 * Which values are returned as JSON text: all (`text`), only strings, arrays and objects (`EXPAND1`), or none
 * (`EXPAND`).
 */
export type ReplyFormat = 'text' | 'EXPAND1' | 'EXPAND';

/** `textName`: the command's name for its default format. */
export function parseReplyFormat(word: string, textName: 'STRING' | 'STRINGS'): ReplyFormat {
  if (word === textName) return 'text';
  return word === 'EXPAND' || word === 'EXPAND1' ? word : rejectWith('ERR wrong reply format');
}

/** Prepares a value for {@link writeFormatted}, and counts it against the reply size limit. */
export function formatted(value: Json, format: ReplyFormat, work: Work, layout?: Layout): Json {
  const isScalar = typeof value !== 'string' && !(value instanceof Container);
  if (format === 'text' || (format === 'EXPAND1' && !isScalar)) return printJson(value, work, layout);
  work.output(memoryOf(value));
  return value;
}

export function writeFormatted(reply: ReplyWriter, value: Json): void {
  if (value instanceof Container) {
    const named = value.isNamed;
    if (named) reply.map(value.size);
    else reply.array(value.size);
    value.forEach((each, position) => {
      if (named) reply.bulk(value.nameAt(position));
      writeFormatted(reply, each);
    });
  } else if (isNumber(value)) writeNumber(reply, value);
  else if (typeof value === 'boolean') reply.boolean(value);
  else reply.bulk(value);
}
