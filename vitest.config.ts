import { availableParallelism } from 'node:os';
import { defineConfig } from 'vitest/config';
import { v8Flags } from './bin/runtime.mjs';
import { findTestFiles, knownTags, type TestFile } from './tools/test/selection.ts';

const isFullSize = process.env.TEST_SIZE === 'full';

const files = findTestFiles();

const setupFiles = {
  quick: [],
  virtual: ['test/virtual/stories/setup.ts'],
  system: ['tools/test/system-setup.ts'],
  alone: ['tools/test/system-setup.ts'],
};

/** Projects run one after another, by their `groupOrder`. */
function project(name: TestFile['project'], groupOrder: number, timeoutMinutes: number) {
  const timeoutMs = (isFullSize ? 60 : timeoutMinutes) * 60_000;
  return {
    name,
    include: files.filter((file) => file.project === name).map(({ path }) => path),
    tags: knownTags.map((tag) => ({ name: tag })),
    sequence: { groupOrder },
    pool: 'forks',
    env: { COPYSET_POISON_MEMORY: '1' },
    execArgv: [...v8Flags, `--import=${new URL('bin/resolve-sources.mjs', import.meta.url).href}`],
    setupFiles: ['tools/test/setup.ts', ...setupFiles[name]],
    testTimeout: timeoutMs,
    hookTimeout: timeoutMs,
    // The default of one second is too short on a busy machine.
    expect: { poll: { timeout: 20_000 } },
    // Node loads the code as it does in production. Vite's module runner would make every call between files slower.
    experimental: { viteModuleRunner: false, nodeLoader: false },
  };
}

export default defineConfig({
  test: {
    // Many tests wait for real servers, so three files run at once even on two cores. At full size, one is enough.
    maxWorkers: isFullSize ? 1 : Math.max(3, availableParallelism() - 1),
    projects: [
      { test: { ...project('quick', 1, 1), isolate: false } },
      // The limit is well above that of `until`, so that a wait fails with its own error and is not repeated.
      { test: project('system', 2, 10) },
      { test: project('virtual', 2, 10) },
      { test: { ...project('alone', 3, 10), maxWorkers: 1 } },
    ],
  },
});
