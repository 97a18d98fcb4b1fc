import { expect, test } from 'vitest';
import { shareSpace } from './shared-disk.ts';

const [EXT4, BTRFS] = [0xef53, 0x9123683e];

test.each([
  ['one device', EXT4, 1, 1e9 - 4096, true],
  ['one device, the first with a quota', EXT4, 1, 2e9, false],
  ['one device, the second with a quota', EXT4, 1, 0, false],
  ['two equal disks', EXT4, 2, 1e9, false],
  ['two subvolumes', BTRFS, 2, 1e9 - 4096, true],
  ['two pools', BTRFS, 2, 2e9, false],
])('whether directories on %s share their space', (_, type, device, freeBytes, expected) => {
  expect(shareSpace({ type, device: 1, freeBytes: 1e9 }, { type, device, freeBytes })).toBe(expected);
});
