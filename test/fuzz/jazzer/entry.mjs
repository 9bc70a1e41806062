/** The module that Jazzer.js loads. Its name must end in `.mjs`. */
import { checkWithCost } from '../measure.ts';
import { expandRepeats } from '../target.ts';
import { targets } from '../targets.ts';

const target = targets[process.env.COPYSET_FUZZ_TARGET];

// The server loads some modules on first use, and libFuzzer must know all of them when it starts.
for (const seed of target.seeds) await target.check(expandRepeats(Buffer.from(seed)));

let idle;

export async function fuzz(data) {
  clearTimeout(idle);
  try {
    // libFuzzer reuses the memory of `data`.
    await checkWithCost(target, Buffer.from(data));
  } finally {
    // Jazzer.js does not say when it has finished, and running servers would keep the process alive.
    idle = setTimeout(() => target.close?.(), 2000);
  }
}
