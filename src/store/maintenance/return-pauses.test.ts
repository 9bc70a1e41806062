import { expect, test } from 'vitest';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { ReturnPauses } from './return-pauses.ts';

test('the pause between returns doubles up to a day, and starts over when the volume has worked for long', () => {
  const id = '0000000000000001' as VolumeId;
  const pauses = new ReturnPauses();
  let minute = 0;
  const waitForReturn = () => {
    const lostAt = minute;
    while (!pauses.allows(id, minute * 60_000)) minute += 1;
    pauses.noteReturn(id, minute * 60_000);
    return minute - lostAt;
  };
  expect(Array.from({ length: 11 }, waitForReturn)).toEqual([0, 10, 20, 40, 80, 160, 320, 640, 1280, 1440, 1440]);
  minute += 2 * 1440;
  expect([waitForReturn(), waitForReturn()]).toEqual([0, 10]);
});
