/**
 * Damages every kind of file that a store has written, one at a time, as in "Redundancy Does Not Imply Fault Tolerance"
 * (Ganesan et al., FAST 2017). The kinds are taken from the disk, so a new one needs no entry here. A sample gives each
 * kind one fault. `COPYSET_SEED` chooses other files, places and samples. docs/testing.md explains the outcomes.
 */
import { afterAll, test } from 'vitest';
import { seedsToRun, trace } from '../../support/seeds.ts';
import { type FaultName, faults } from './faults.ts';
import { checkTheChecks, runCase } from './run-case.ts';
import { type Shape, SweptStore } from './swept-store.ts';

const [seed = 1] = seedsToRun(1, 1);
const faultNames = Object.keys(faults) as FaultName[];

/** Fills a store, and declares a test for each case. */
export async function sweep(shape: Shape, faultsPerKind: number): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const store = stack.use(await SweptStore.create(shape));
  await store.fill();
  const kinds = [...(await store.filesByKind())];
  const outcomes = new Map<string, string>();
  if (shape === 'one server') test('the checks of the sweep can fail', () => checkTheChecks(store));
  for (const [index, [kind, paths]] of kinds.entries()) {
    for (const fault of rotated(faultNames, seed + index).slice(0, faultsPerKind)) {
      const name = `${kind}: ${fault}`;
      test(name, async ({ onTestFailed }) => {
        onTestFailed(() => trace(store.machines.map(({ program }) => program?.err.slice(-6000)).join('\n')));
        const path = await store.damage(rotated(paths, -seed), fault, `${seed} ${name}`);
        outcomes.set(name, path === undefined ? '–' : await runCase(store, path));
      });
    }
  }
  const filled = stack.move();
  afterAll(async () => {
    const rows = kinds.map(([kind]) => [
      `\`${kind}\``,
      ...faultNames.map((fault) => outcomes.get(`${kind}: ${fault}`)),
    ]);
    process.stdout.write([[shape, ...faultNames], ...rows].map((cells) => `| ${cells.join(' | ')} |\n`).join(''));
    await filled.disposeAsync();
  });
}

function rotated<T>(items: readonly T[], by: number): T[] {
  return [...items.slice(by % items.length), ...items.slice(0, by % items.length)];
}
