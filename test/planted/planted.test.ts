/** The short version of planted.long.test.ts: one fault that is found quickly. */
import { describePlantedSimulation } from './in-simulation.ts';

await describePlantedSimulation('test/planted/planted.test.ts', {
  names: ['acknowledge before sync'],
});
