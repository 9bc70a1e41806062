/**
 * Runs seeds of the simulation in story.ts on the simulated platform.
 *
 *     node test/simulation/backups/run-seed.ts 17       # replays seed 17 with a trace
 *     node test/simulation/backups/run-seed.ts 1 500    # runs these seeds, one after the other
 */
import { inspect } from 'node:util';
import { installPlatform } from '../../virtual/install.ts';
import { watchForEndlessLoop } from '../../virtual/watchdog.ts';
import { Tally } from '../tally.ts';

const [first = 1, last] = process.argv.slice(2).map(Number);
watchForEndlessLoop(process.stderr.fd);
await installPlatform({ seed: first, folder: import.meta.dirname });
const { runSeed } = await import('./story.ts');

const total = new Tally();
let failed = 0;
for (let seed = first; seed <= (last ?? first); seed++) {
  try {
    total.addAll((await runSeed(seed, last === undefined ? console.log : undefined)).counts);
  } catch (error) {
    failed += 1;
    console.error(last === undefined ? inspect(error) : `seed ${seed} failed: ${String(error)}`);
  }
}
console.log([...total.lines(), `${failed} failed`].join('\n'));
process.stdout.write('', () => process.exit(failed > 0 ? 1 : 0));
