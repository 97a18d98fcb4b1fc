import { expect, onTestFinished, test, vi } from 'vitest';
import { Runner } from './runner.ts';

test('on Windows, no job starts, and the error names an alternative', async () => {
  const platform = vi.spyOn(process, 'platform', 'get').mockReturnValue('win32');
  onTestFinished(() => platform.mockRestore());
  await expect(Runner.with(['true'], async () => {})).rejects.toThrow('WSL 2');
});
