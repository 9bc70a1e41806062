import { describe, test } from 'vitest';
import { isFullRun, shareOf } from '../../../../tools/long-share.ts';
import { surviveCrashes, surviveDamage, surviveFaults } from './life.conformance.ts';

describe.skipIf(!isFullRun)('only in a full run', () => {
  test.each(['power cut', 'kill', 'either'] as const)(
    'a file volume keeps what it acknowledged: %s',
    async (ending) => {
      await surviveCrashes(shareOf(2000, 20), ending);
    },
  );

  test('a file volume keeps it if disk calls fail', async () => {
    await surviveFaults(shareOf(2000, 40));
  });

  test('a file volume loses at most one block to a damaged byte', async () => {
    await surviveDamage(shareOf(2000, 40));
  });
});
