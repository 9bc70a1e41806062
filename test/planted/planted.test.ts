/** The short version of planted.long.test.ts: one fault of each list that is found quickly. */
import { describePlantedSimulation } from './in-simulation.ts';
import { describePlantedUnits } from './in-units.ts';

await describePlantedSimulation('test/planted/planted.test.ts', {
  names: ['acknowledge before sync'],
});
await describePlantedUnits('journal', { names: ['an empty place counts as a journal'] });
