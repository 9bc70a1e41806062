/**
 * Vitest loads this file before each test file with the label `.virtual`, which then runs on the simulated platform.
 * `COPYSET_SEED=N` chooses another order of events. Only the time limit of a whole test stays real.
 */
import { fileURLToPath } from 'node:url';
import { afterEach, aroundAll } from 'vitest';
import { holdTime } from '../event-loop.ts';
import { installPlatform } from '../install.ts';
import { tester } from '../scheduler.ts';
import { watchForEndlessLoop } from '../watchdog.ts';
import { installChildren } from './children.ts';
import { failHangingStories } from './hangs.ts';
import { installWaits } from './waits.ts';

const { COPYSET_SEED, COPYSET_TRACE } = process.env;
watchForEndlessLoop(process.stderr.fd);
await installPlatform({ seed: Number(COPYSET_SEED ?? 1), folder: fileURLToPath(new URL('.', import.meta.url)) });
// The platform has removed all of the program's variables, but these two belong to the tests.
Object.assign(process.env, COPYSET_SEED && { COPYSET_SEED }, COPYSET_TRACE && { COPYSET_TRACE });
await installChildren();
installWaits();
failHangingStories();

const uncaught: unknown[] = [];
tester.listeners.removeAllListeners().on('uncaughtException', (error) => uncaught.push(error));

function throwUncaught(): void {
  if (uncaught.length > 0) throw uncaught.splice(0)[0];
}

afterEach(throwUncaught);

aroundAll(async (runFile) => {
  await runFile();
  // Whatever still runs would use a whole core while Vitest collects the results.
  holdTime();
  throwUncaught();
});
