/** Reads a JSON document path by path, from a node that lacks the memory for its dump. */
import { itemsOf, type Reply, ReplyError } from '../../resp-client/replies.ts';
import { Work } from '../../store/json/limits.ts';
import { parseJson } from '../../store/json/parse.ts';
import { dumpOf } from '../../store/rdb/dump.ts';
import { JsonDocument } from '../../store/types/json.ts';
import { KeyChanged, type KeyReader } from './key-reader.ts';

const PATHS_PER_PIPELINE = 256;

/** Returns the dump of the document; null if it is too long for one. */
export async function readDocument(reader: KeyReader): Promise<string | null> {
  const [text = ''] = await textsAt(reader, ['$']);
  return dumpOf(new JsonDocument(parseJson(text, new Work())), 0);
}

async function textsAt(reader: KeyReader, paths: readonly string[]): Promise<string[]> {
  const texts: string[] = [];
  for (let from = 0; from < paths.length; from += PATHS_PER_PIPELINE) {
    const some = paths.slice(from, from + PATHS_PER_PIPELINE);
    const replies = await reader.read(some.map((path) => ['JSON.GET', reader.key, path]));
    for (const [at, path] of some.entries()) {
      const reply = replies[at];
      if (reply instanceof ReplyError) texts.push(await fromChildren(reader, path, reply));
      else if (typeof reply === 'string' && reply !== '[]') texts.push(reply.slice(1, -1));
      else throw new KeyChanged();
    }
  }
  return texts;
}

async function fromChildren(reader: KeyReader, path: string, rejection: ReplyError): Promise<string> {
  const ask = async (command: string): Promise<Reply> => {
    const [reply, exists] = await reader.read([
      [command, reader.key, path],
      ['EXISTS', reader.key],
    ]);
    const [match] = exists === 0 ? [] : itemsOf(reader.accepted(reply));
    if (match === undefined) throw new KeyChanged();
    return match;
  };
  const length = await ask('JSON.ARRLEN');
  if (typeof length === 'number')
    return `[${(
      await textsAt(
        reader,
        Array.from({ length }, (_, at) => `${path}[${at}]`),
      )
    ).join()}]`;
  const names = itemsOf(reader.accepted((await ask('JSON.OBJKEYS')) ?? rejection)).map((name) =>
    JSON.stringify(name),
  );
  const texts = await textsAt(
    reader,
    names.map((name) => `${path}[${name}]`),
  );
  return `{${names.map((name, at) => `${name}:${texts[at]}`).join()}}`;
}
