import { Socket } from 'node:net';
import { expect, test } from 'vitest';
import { SimTime } from '../../../../../test/support/sim-clock.ts';
import { silentLog as log } from '../../../../base/observe/log.ts';
import { Gate } from './gate.ts';

test.each([
  { readMs: 1, startsMs: [0, 5, 10] },
  { readMs: 3, startsMs: [0, 12, 24] },
  { readMs: 30, startsMs: [0, 50, 100] },
  { readMs: 80, startsMs: [0, 80, 160] },
])('bursts of connections share reads of the keys, paced by their cost of $readMs ms', async ({ readMs, startsMs }) => {
  const time = new SimTime();
  const clock = time.clock();
  const seenMs: number[] = [];
  const refreshKeys = () => {
    seenMs.push(time.nowMs);
    return clock.sleep(readMs);
  };
  const nothing = () => undefined;
  const handlers = { findKey: nothing, onSecure: nothing, onAttach: nothing };
  const gate = new Gate({ clock, log, handshakeMs: 10_000, refreshKeys, ...handlers });
  const burst = () => Promise.all(Array.from({ length: 16 }, () => gate.admit(new Socket().destroy())));
  await time.run(burst().then(burst).then(burst), 1000, 'the bursts');
  gate.close();
  expect(seenMs).toEqual(startsMs);
});
