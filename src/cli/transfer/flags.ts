/** The options of `kvorum import` and `kvorum export`. */
import type { Format, ImportFormat, TextOptions } from '../../formats/format.ts';
import type { TargetFlags } from '../target/options.ts';
import type { JsonFlag } from '../visible.ts';

/** Flags as commander parses them. */
export interface ImportFlags extends TargetFlags, JsonFlag, TextOptions {
  readonly format?: ImportFormat;
  readonly to?: string;
  readonly into?: string;
  readonly db?: string;
  readonly lossy?: true;
  readonly toDb?: string;
  readonly tornEnd?: true;
}

export interface ExportFlags extends TargetFlags, JsonFlag, Pick<TextOptions, 'key' | 'delimiter'> {
  readonly format?: Format;
  readonly from?: string;
  readonly db?: string;
  readonly lossy?: true;
}
