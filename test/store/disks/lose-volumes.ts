import { rename } from 'node:fs/promises';
import { expect } from 'vitest';
import type { DevProcess } from '../../support/dev-process.ts';

/** Moves volumes away; resolves when the store has closed their files, for until then it can still read them. */
export async function loseVolumes(dev: DevProcess, paths: readonly string[]): Promise<void> {
  for (const path of paths) await rename(path, `${path}-away`);
  const statesOf = async () => {
    const { volumes } = await dev.status();
    return volumes.filter(({ path }) => paths.includes(path)).map(({ isLost }) => isLost);
  };
  await expect.poll(statesOf, { timeout: 60_000 }).toEqual(paths.map(() => true));
}
