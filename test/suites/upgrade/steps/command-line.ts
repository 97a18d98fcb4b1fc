/** The entries on the command line. */
import type { Step, StepElsewhere } from './step.ts';

export const COMMAND_LINE_STEPS: readonly (Step | StepElsewhere)[] = [
  { entry: "An import of one shard's backup", test: 'src/cli/transfer/import-backup.test.ts' },
  { entry: 'Add an offset to a local time', test: 'src/cli/read-time.test.ts' },
  { entry: 'Pass `--since` to `kvorum undo`', test: 'test/suites/system/backup-history-sources.test.ts' },
  { entry: 'Pass `--separately` to undo a flush', test: 'src/history/undo.test.ts' },
  { entry: 'Give `kvorum undo` the location', test: 'test/suites/system/backup-undo.test.ts' },
  { entry: '`kvorum doctor` warns of a cluster', test: 'src/cli/doctor.test.ts' },
  { entry: 'Export with `--format resp`', test: 'test/suites/system/encodings.test.ts' },
];
