/**
 * Decides which test files a run includes. Only the name of a file matters; CONTRIBUTING.md explains the names.
 */
import { hash } from 'node:crypto';
import { globSync } from 'node:fs';
import { basename } from 'node:path';
import { root } from '../process.ts';

/** The words that may stand between the subject of a file and `.test.ts`, in this order. */
type Label = 'sampled' | 'virtual' | 'alone' | 'release' | 'ci' | 'nightly';
const validName = /^[^.]+(\.sampled)?((\.virtual|(\.alone)?(\.release)?)\.(ci|nightly))?\.test\.ts$/;

export function hasLabel(path: string, label: Label): boolean {
  return basename(path).includes(`.${label}.`);
}

/** A system test has a process of its own, and may need installed programs or root. */
export function isSystemTest(path: string): boolean {
  return hasLabel(path, 'ci') || hasLabel(path, 'nightly');
}

/** Tells for each run whether it includes a file. `quick` is `npm test`, and the others are `npm run test:NAME`. */
export const runs = {
  quick: (path: string) => !isSystemTest(path),
  ci: (path: string) => !hasLabel(path, 'nightly'),
  all: () => true,
  long: (path: string) => hasLabel(path, 'sampled'),
  release: (path: string) => hasLabel(path, 'release'),
};

export type Run = keyof typeof runs;

/** `number` counts from 1. */
export type Shard = { readonly number: number; readonly count: number };

/** Returns the paths of all test files, relative to the project. */
export function findTestFiles(): string[] {
  const exclude = (path: string) => ['node_modules', 'dist'].includes(basename(path));
  return globSync('{bench,bin,console,deploy,planner,src,test,tools}/**/*.test.ts', { cwd: root, exclude }).toSorted();
}

/**
 * Returns the files of a run whose paths contain one of the `filters`, or all its files if there are no filters.
 *
 * @throws Error if a file has an unknown label, or if a filter matches nothing. Either would hide tests.
 */
export function selectFiles(files: readonly string[], run: Run, filters: readonly string[]): string[] {
  const misnamed = files.find((path) => !validName.test(basename(path)));
  if (misnamed !== undefined)
    throw new Error(`The name of ${misnamed} does not say when it runs. See "Tests" in CONTRIBUTING.md.`);
  const included = files.filter(runs[run]);
  for (const filter of filters) {
    if (included.some((path) => path.includes(filter))) continue;
    if (!files.some((path) => path.includes(filter))) throw new Error(`No test file has "${filter}" in its path.`);
    throw new Error(`This run includes no file that matches "${filter}". Try: npm run test:all -- ${filter}`);
  }
  return included.filter((path) => filters.length === 0 || filters.some((filter) => path.includes(filter)));
}

/** Unlike with Vitest's own shards, a file stays in its shard when its labels change or other files are added. */
export function isInShard(path: string, { number, count }: Shard): boolean {
  const subject = path.replace(/\.[^/]*$/, '');
  return hash('sha256', subject, 'buffer').readUInt32BE() % count === number - 1;
}
