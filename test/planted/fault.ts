/**
 * Deliberate faults that show that the tests work. Each list in this directory contains changes of the source that
 * somebody could make by mistake, and the test that must fail because of them.
 */
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { copyProgram, plantIn } from '../support/planted-program.ts';

type Edit = { readonly file: string; readonly find: string; readonly replace: string };

export type PlantedFault = {
  readonly name: string;
  readonly edits: readonly Edit[];
  /** The program that runs one seed, given as its argument; by default the simulation. */
  readonly suite: string | undefined;
  /** A seed that finds the fault. */
  readonly seed: number | undefined;
  /** The test file that finds the fault. */
  readonly expectFoundBy: string | undefined;
};

type Listed = Partial<Edit & Pick<PlantedFault, 'edits' | 'suite' | 'seed' | 'expectFoundBy'>> & {
  readonly name: string;
};

export const faultLists = [
  'simulation',
  'journal',
  'bases',
  'collection',
  'conversion',
  'nodes',
  'members',
  'read-plans',
  'shares',
  'fleet-list',
  'joining',
  'teams',
  'shared-cache',
  'warmup',
  'limits',
  'peers',
  'pruning',
  'quotas',
  'versions',
  'failover',
  'differences',
  'coded-blocks',
  'coded-repair',
  'coded-layout',
  'comparison',
  'recovery',
  'backups',
  'chaos',
] as const;

export async function readFaults(list: (typeof faultLists)[number]): Promise<PlantedFault[]> {
  const listed: Listed[] = JSON.parse(await readFile(new URL(`${list}.json`, import.meta.url), 'utf8'));
  const withered = listed.find(({ seed, expectFoundBy }) => seed === undefined && expectFoundBy === undefined);
  // The faults in chaos.json name neither a seed nor a test, because the chaos test must find them by itself.
  if (withered !== undefined && list !== 'chaos')
    throw new Error(`nothing is to find the fault "${withered.name}" of ${list}.json`);
  return listed.map(({ name, edits, suite, seed, expectFoundBy, ...edit }) => ({
    name,
    edits: edits ?? [edit as Edit],
    suite,
    seed,
    expectFoundBy,
  }));
}

/** Returns the command that tries one seed against the fault with this name. */
export function replayCommand(name: string, seed: number): string {
  return `COPYSET_SEED=${seed} npm run test:long -- test/planted -t "${name}"`;
}

const copied = ['bin', 'deploy/etcd', 'planner', 'src', 'test', 'tools', 'vitest.config.ts', 'package.json'];

/** Runs `work` in a temporary copy of the project with these edits. */
export async function withPlanted<T>(edits: readonly Edit[], work: (directory: string) => Promise<T>): Promise<T> {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-planted-'));
  try {
    await copyProgram(directory, copied);
    for (const { file, find, replace } of edits) await plantIn(directory, { file, original: find, planted: replace });
    return await work(directory);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}
