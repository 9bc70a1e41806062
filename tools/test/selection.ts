/** Decides which test files a run includes. CONTRIBUTING.md explains the endings of their names, and their tags. */
import { hash } from 'node:crypto';
import { globSync, readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { root } from '../process.ts';

const validName = /^[^.]+((\.virtual)?\.(ci|nightly))?\.test\.ts$/;

/** The module tags of Vitest that a file may declare. We read them too, because they decide its run and its project. */
export const knownTags = ['alone', 'release'];

export type TestFile = {
  /** The path is relative to the project. */
  readonly path: string;
  /** The file runs in this project of vitest.config.ts. */
  readonly project: 'quick' | 'system' | 'virtual' | 'alone';
  readonly isNightly: boolean;
  /** The file takes its numbers of seeds, rounds or objects from `sized`. */
  readonly isSampled: boolean;
  /** The file can test the built packages. */
  readonly testsRelease: boolean;
};

/** A system test has a process of its own, and may need installed programs or root. */
export function isSystemTest(path: string): boolean {
  return path.endsWith('.ci.test.ts') || path.endsWith('.nightly.test.ts');
}

/** Tells for each run whether it includes a file. `quick` is `npm test`, and the others are `npm run test:NAME`. */
export const runs = {
  quick: (file: TestFile) => file.project === 'quick',
  ci: (file: TestFile) => !file.isNightly,
  all: () => true,
  long: (file: TestFile) => file.isSampled,
  release: (file: TestFile) => file.testsRelease,
};

export type Run = keyof typeof runs;

/** `number` counts from 1. */
export type Shard = { readonly number: number; readonly count: number };

/** @throws Error if the ending of the name or a tag is unknown, which would hide tests from their run. */
export function parseTestFile(path: string, text: string): TestFile {
  const help = 'See "Tests" in CONTRIBUTING.md.';
  if (!validName.test(basename(path))) throw new Error(`The name of ${path} does not say when it runs. ${help}`);
  const tags = [...text.matchAll(/(?:\/\/|\*) @module-tag ([\w/-]*)/g)].map(([, tag = '']) => tag);
  const unknown = tags.find((tag) => !knownTags.includes(tag));
  if (unknown !== undefined) throw new Error(`${path} has the unknown tag "${unknown}". ${help}`);

  let project: TestFile['project'] = isSystemTest(path) ? 'system' : 'quick';
  if (basename(path).includes('.virtual.')) project = 'virtual';
  if (tags.length > 0 && project !== 'system')
    throw new Error(`${path} has a tag, but is no system test on real time. ${help}`);
  return {
    path,
    project: tags.includes('alone') ? 'alone' : project,
    isNightly: path.endsWith('.nightly.test.ts'),
    isSampled: /^import \{ sized \}/m.test(text),
    testsRelease: tags.includes('release'),
  };
}

export function findTestFiles(): TestFile[] {
  const exclude = (path: string) => ['node_modules', 'dist'].includes(basename(path));
  const paths = globSync('{bench,bin,console,deploy,planner,src,test,tools}/**/*.test.ts', { cwd: root, exclude });
  return paths.toSorted().map((path) => parseTestFile(path, readFileSync(root + path, 'utf8')));
}

/**
 * Returns the paths of a run that contain one of the `filters`, or all its paths if there are no filters.
 *
 * @throws Error if a filter matches nothing, which would hide tests.
 */
export function selectFiles(files: readonly TestFile[], run: Run, filters: readonly string[]): string[] {
  const included = files.filter(runs[run]).map(({ path }) => path);
  for (const filter of filters) {
    if (included.some((path) => path.includes(filter))) continue;
    if (!files.some(({ path }) => path.includes(filter))) throw new Error(`No test file has "${filter}" in its path.`);
    throw new Error(`This run includes no file that matches "${filter}". Try: npm run test:all -- ${filter}`);
  }
  return included.filter((path) => filters.length === 0 || filters.some((filter) => path.includes(filter)));
}

/** Unlike with Vitest's own shards, a file stays in its shard when its ending changes or other files are added. */
export function isInShard(path: string, { number, count }: Shard): boolean {
  const subject = path.replace(/\.[^/]*$/, '');
  return hash('sha256', subject, 'buffer').readUInt32BE() % count === number - 1;
}
