/**
 * Plays all golden scripts of the simulator. If the output of one differs from its recording, prints the
 * first such script and exits with code 1.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { playScript } from '../script.ts';

const FOLDER = new URL('../scripts/', import.meta.url);

/** Describes the first difference in one line; `null` if there is none. */
function difference(text: string): string | null {
  try {
    const played = playScript(text).text;
    if (played === text) return null;
    const lines = text.split('\n');
    const at = played.split('\n').findIndex((line, number) => line !== lines[number]);
    return `line ${at + 1}, "${(lines[at] ?? '').trim()}", is different`;
  } catch (error) {
    return String(error).split('\n')[0] ?? '';
  }
}

for (const name of readdirSync(FOLDER).sort()) {
  const found = difference(readFileSync(new URL(name, FOLDER), 'utf8'));
  if (found === null) continue;
  console.log(`script ${name}: ${found}`);
  process.exitCode = 1;
  break;
}
