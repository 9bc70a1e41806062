import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'vitest';
import { plantProgram, withoutFileSync } from '../../../support/planted-program.ts';
import type { PlaceName } from './places.ts';
import { runPowerCuts } from './power-cuts.ts';

const lostWrite = /is absent|cannot be (read|listed)|damaged/;

/** Shows that the test with power cuts can fail: it must catch a program that does not sync its files. */
export async function expectMissingSyncFound(place: PlaceName): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-planted-'));
  try {
    await mkdir(join(directory, 'program'));
    const root = await plantProgram(join(directory, 'program'), withoutFileSync);
    let wrong: readonly string[] = [];
    // The kernel may happen to have written everything before a cut, or so little that the store does not start.
    for (let seed = 3; seed < 11 && !lostWrite.test(wrong.join('\n')); seed++)
      ({ wrong } = await runPowerCuts({ place, cuts: 1, seed, root }));
    expect(wrong.join('\n')).toMatch(lostWrite);
  } finally {
    await rm(directory, { recursive: true });
  }
}
