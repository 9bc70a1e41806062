import { expect, test } from 'vitest';
import { sized } from '../../../support/size.ts';
import { loseRack } from './lose-rack.ts';

const nodes = sized({ sample: 16, full: 100 });

test(`a site of ${nodes} nodes loses a rack during writes and a collection, while one more disk is down`, async () => {
  const { acknowledged, failed, collected, collectors } = await loseRack({ nodes });
  expect(failed).toBeLessThan(acknowledged / 4);
  expect(collected).toBeGreaterThanOrEqual(nodes);
  expect(collectors).toBeGreaterThanOrEqual(4);
});
