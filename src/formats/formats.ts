/** All formats by their names. */
import { readCsv } from './csv.ts';
import { csvEncoder } from './csv-export.ts';
import { binaryEncoder, logEncoder, readBinary, readLog, readSnapshot, snapshotEncoder } from './entries.ts';
import type { Encoder, Format, ImportFormat, ReadCommand, ReaderOptions, TextOptions } from './format.ts';
import type { Input } from './input.ts';
import { jsonEncoder, readJson, readObject } from './json.ts';
import { jsonLinesEncoder, readJsonLines } from './json-lines.ts';
import { rdbEncoder } from './rdb/encoder.ts';
import { readResp, respEncoder } from './resp.ts';

type Reader = (input: Input, reading: ReaderOptions) => AsyncGenerator<Iterable<ReadCommand>>;

const READERS: Readonly<Record<ImportFormat, Reader>> = {
  json: readJson,
  object: readObject,
  jsonl: readJsonLines,
  csv: readCsv,
  binary: readBinary,
  kvsp: readSnapshot,
  kvlg: readLog,
  rdb: (input, reading) => readResp(input, reading, true),
  resp: readResp,
};

const ENCODERS: Readonly<Record<Format, (now: number, table: TextOptions) => Encoder>> = {
  json: jsonEncoder,
  binary: binaryEncoder,
  kvsp: snapshotEncoder,
  kvlg: logEncoder,
  rdb: (now) => rdbEncoder(now),
  resp: respEncoder,
  jsonl: jsonLinesEncoder,
  csv: (_now, table) => csvEncoder(table),
};

/** Reads the commands of a file, to its end, in runs (see `runs.ts`). */
export function readFormat(format: ImportFormat, input: Input, reading: ReaderOptions): ReturnType<Reader> {
  return READERS[format](input, reading);
}

/** `now`: ms since 1970; most formats record when they were written. `table`: options for `csv`. */
export function encoderOf(format: Format, now: number, table: TextOptions = {}): Encoder {
  return ENCODERS[format](now, table);
}
