import { EventEmitter } from 'node:events';
import { setImmediate as nextIteration } from 'node:timers/promises';
import type { Random } from '../../src/base/random.ts';
import type { Port } from '../../src/server/threads/messages.ts';

/**
 * Works like a MessageChannel within one thread. Each message takes a random number of iterations of the event loop.
 */
export function delayedChannel(random: Random): { readonly port1: Port; readonly port2: Port } {
  const portOf = (here: EventEmitter, there: EventEmitter): Port => {
    let delivered = Promise.resolve();
    return {
      on: (event, listener) => here.on(event, listener),
      postMessage(value, transferred = []) {
        const message = structuredClone(value, { transfer: [...transferred] });
        delivered = delivered.then(async () => {
          for (let iterations = random.integer(5); iterations > 0; iterations--) await nextIteration();
          there.emit('message', message);
        });
      },
    };
  };
  const [one, other] = [new EventEmitter(), new EventEmitter()];
  return { port1: portOf(one, other), port2: portOf(other, one) };
}
