/** Valid payloads of RESTORE, of every kind. */
import { createReadStream, globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Input } from '../../../src/formats/input.ts';
import { dumpOf } from '../../../src/store/rdb/dump.ts';
import { readParts, readVersion, withFooter } from '../../../src/formats/rdb/parts.ts';
import { FOOTER_BYTES, KIND, VERSION_TEMPLATES } from '../../../src/store/rdb/kinds.ts';
import { FuzzedStore, KEY } from './store.ts';

const FIXTURES = join(import.meta.dirname, '../../fixtures');
/** Longer dumps are skipped, because most mutations would hit their content instead of their structure. */
const DUMP_BYTES_MAX = 700;

const OWN_VALUES: readonly string[] = [
  'BF.RESERVE k 0.1 2, BF.MADD k a b c d e',
  'JSON.SET k $ {"a":[1,-2.5,"x",null,true,{"b":{}}],"c":18446744073709551615}',
  'JSON.SET k $ [[1.5,2.5],[1,2]] FPHA FP16',
  'HSET k a 1 b 2 c 3, HEXPIRE k 100 FIELDS 2 a b',
  'PFADD k a b c',
  'XADD k 1-1 a 1, XADD k 1-2 a 2, XADD k 2-1 b 3 c 4, XADD k 3-1 a 5, XGROUP CREATE k g 0, XGROUP CREATE k h $, ' +
    'XREADGROUP GROUP g c COUNT 2 STREAMS k >, XREADGROUP GROUP g d COUNT 1 STREAMS k >, XDEL k 1-2',
];

const ZIPLIST = '\x10\x10\0\0\0\x0d\0\0\0\x02\0\0\x01a\x03\xf2\xff';
const FAR_FUTURE = '\0\0\0\0\0\x02\0\0';
/** RDB types that none of the servers behind the fixtures writes. */
const RARE_KINDS: readonly (readonly [number, string])[] = [
  [KIND.list, '\x02\x01a\xc0\x07'],
  [KIND.sortedSetText, '\x02\x01a\x031.5\x01b\xfe'],
  [KIND.listZiplist, ZIPLIST],
  [KIND.hashAbsolute, '\x02\0\x01a\x011\x81\0\0\x02\0\0\0\0\0\x01b\x012'],
  [KIND.hashAbsoluteListpack, `\x17\x17\0\0\0\x03\0\x81a\x02\x81b\x02\xf4${FAR_FUTURE}\x09\xff`],
  [KIND.hashDeadlines, `${FAR_FUTURE}\x02\0\x01a\x011\x05\x01b\x012`],
  [KIND.hashTemplateListpack, '\x01\x01\x01a\x0c\x0c\0\0\0\x02\0\0\x01\x81b\x02\xff'],
  [KIND.hashTemplate, '\0\x0d\x0d\0\0\0\x02\0\x81a\x02\x81b\x02\xff\x011\xc0\x02'],
];

/** Adds the version and a valid checksum. */
export function sealed(body: string, version: number): string {
  return withFooter([Buffer.from(body, 'latin1')], version).toString('latin1');
}

export function bodyOf(dump: string): string {
  return dump.slice(0, -FOOTER_BYTES);
}

export async function validDumps(): Promise<string[]> {
  const dumps = readFileSync(join(FIXTURES, 'redis-7.0.15/dumps.jsonl'), 'utf8')
    .trim()
    .split('\n')
    .map((line) => (JSON.parse(line) as [string, string])[1]);
  for (const file of globSync(join(FIXTURES, '**/{saved,all-types,unpacked}.rdb')).sort()) {
    const input = new Input(file, createReadStream(file));
    for await (const run of readParts(input, await readVersion(input), Infinity))
      for (const part of run)
        if (part.kind === 'value') dumps.push(part.dump.toString('latin1'));
        else if (part.kind === 'string') dumps.push(dumpOf(part.value, 0) ?? '');
  }
  for (const commands of OWN_VALUES) {
    const store = new FuzzedStore();
    store.runAll(commands);
    dumps.push(store.run('DUMP', KEY) as string);
  }
  for (const [kind, body] of RARE_KINDS)
    dumps.push(sealed(String.fromCharCode(kind) + body, VERSION_TEMPLATES));
  return dumps.filter((dump) => dump.length <= DUMP_BYTES_MAX);
}
