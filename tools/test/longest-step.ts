/** Collects the longest step of the main thread, in CPU time, from all servers that a system test starts. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

declare module 'vitest' {
  interface TaskMeta {
    longestStepSeconds?: number;
  }
}

/** This is half of a lease. Work is meant to pause every few milliseconds. */
export const maxStepSeconds = 2;

export type StepRecorder = Disposable & { longestSeconds(): number };

/** Until it is disposed, each program that inherits this process's environment reports its steps. */
export function recordSteps(): StepRecorder {
  const folder = mkdtempSync(join(tmpdir(), 'copyset-steps-'));
  const file = join(folder, 'steps');
  writeFileSync(file, '');
  // A program that runs as another user or in a container may be unable to write the file, and then reports nothing.
  const reporter = `
    import { subscribe } from 'node:diagnostics_channel';
    import { appendFile } from 'node:fs';
    subscribe('copyset.longest-step', (seconds) => {
      if (seconds >= 0.1) appendFile(${JSON.stringify(file)}, seconds + ' ', () => undefined);
    });`;
  const before = process.env.NODE_OPTIONS ?? '';
  process.env.NODE_OPTIONS = `${before} --import=data:text/javascript;base64,${btoa(reporter)}`;
  return {
    longestSeconds: () => Math.max(...readFileSync(file, 'utf8').split(' ').map(Number)),
    [Symbol.dispose]: () => {
      process.env.NODE_OPTIONS = before;
      rmSync(folder, { recursive: true, force: true });
    },
  };
}
