/** Writes docs/reference/metrics.md from the table of metrics. With `--check`, fails if the file is stale. */
import { METRICS } from '../src/server/metrics/table.ts';
import { writeOrCheck } from './generated.ts';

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

writeOrCheck('docs/reference/metrics.md', HEAD + rows.join(''));
