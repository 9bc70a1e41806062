import { describe, expect, test } from 'vitest';
import { sized } from '../../../../test/support/size.ts';
import { countProblems, type Lies, surviveCrashes, surviveDamage, surviveFaults } from './life.conformance.ts';

describe('a file volume', () => {
  test.each(['power cut', 'kill', 'either'] as const)('keeps what it acknowledged: %s', async (ending) => {
    await surviveCrashes(sized({ sample: 4, full: 2_000 }), ending);
  });

  test('keeps it if disk calls fail, and is retired by a failed sync', async () => {
    await surviveFaults(sized({ sample: 40, full: 2_000 }));
  });

  test('loses at most one block to a damaged byte, and never returns damaged data', async () => {
    await surviveDamage(sized({ sample: 25, full: 2_000 }));
  });

  /** A disk without a promise that the volume builds on must show in these tests, or they show nothing. */
  test.each<[string, Lies]>([
    ['syncs of files', { ignoreFileSync: true }],
    ['syncs of directories', { ignoreDirectorySync: true }],
  ])('is not safe without %s', async (_, lies) => {
    expect(await countProblems(10, lies)).toBeGreaterThan(0);
  });
});
