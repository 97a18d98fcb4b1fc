/** Writes docs/reference/metrics.md from the table of metrics. With `--check`, fails if the file is stale. */
import { METRICS } from '../src/server/metrics/table.ts';
import { writeOrCheck } from './generated.ts';
import { LIMITS } from '../src/server/activity/limits.ts';

const HEAD = `# Metrics

<!-- Generated from src/server/metrics/table.ts by npm run docs. -->

Each node exposes these metrics at \`GET /metrics\`. [Monitoring](../operations/monitoring.md) covers scraping, alerts, and the
values of the labels \`reason\` and \`alarm\`.

| name | type | labels | meaning |
|---|---|---|---|
`;

const rows = METRICS.map(
  ({ name, type, labels = [], help }) => `| \`${name}\` | ${type} | ${labels.join(', ')} | ${help} |\n`,
);

const LIMITS_HEAD = `
## Causes of limits

These are the values of the label \`cause\` of \`kvorum_limit_hits_total\`, and of the field \`limit\` in the log.

| cause | meaning | remedy |
|---|---|---|
`;

const causes = Object.entries(LIMITS).map(
  ([cause, { summary, remedy }]) => `| \`${cause}\` | ${summary} | ${remedy} |\n`,
);

writeOrCheck('docs/reference/metrics.md', HEAD + rows.join('') + LIMITS_HEAD + causes.join(''));
