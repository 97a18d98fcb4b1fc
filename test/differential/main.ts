/** Compares kvorum with a real Redis. The file of each mode lists its options. */
await (process.argv.includes('--conversations')
  ? import('./conversations/main.ts')
  : import('./sequences.ts'));
