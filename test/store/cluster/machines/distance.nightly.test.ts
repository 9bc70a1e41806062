import { expect, test } from 'vitest';
import { installIfPossible } from '../../../../tools/engines/debian.ts';
import { type Machine, run } from './machine.ts';
import { Network, whyNoNetwork } from './network.ts';

const networkTest = test.skipIf((whyNoNetwork() ?? installIfPossible('cc', 'gcc')) !== undefined);

/** Opens connections to a closed port, and prints how long each refusal took. TCP repeats a SYN after a second. */
const knock = `const times = [];
  process.on('exit', () => console.log(JSON.stringify(times)));
  for (let at = 0; at < 300; at++) setTimeout(() => {
    const startMs = performance.now();
    require('node:net').connect(9, process.argv[1]).on('error', () => times.push(performance.now() - startMs));
  }, 3 * at);`;

async function roundTrips(from: Machine, to: Machine): Promise<number[]> {
  return JSON.parse(await run([...from.under, process.execPath, '-e', knock, to.address]));
}

networkTest('packets are delayed and lost only between different locations', async () => {
  await using network = await Network.create();
  await network.setDistance({ roundTripMs: 40, lossPercent: 4 });
  const add = async (name: string, location: string) => {
    const machine = await network.add(name);
    await network.locate(machine, location);
    return machine;
  };
  const [first, near, far] = [await add('first', 'east'), await add('near', 'east'), await add('far', 'west')];

  expect(Math.min(...(await roundTrips(first, near)))).toBeLessThan(20);
  expect(await network.crossings()).toEqual({ sent: 0, lost: 0 });

  const times = await roundTrips(first, far);
  expect(Math.min(...times)).toBeGreaterThanOrEqual(40);
  expect(Math.max(...times)).toBeGreaterThan(1_000);
  const { sent, lost } = await network.crossings();
  expect(lost).toBeGreaterThan(0);
  expect(lost / sent).toBeLessThan(0.1);
});
