import { expect, test } from 'vitest';
import { copyInOrder } from './copy-order.ts';
import { DeleteOrder } from './delete-order.ts';

async function copy(keys: readonly string[], { keepsDate = false } = {}) {
  const events: string[] = [];
  let [running, mostAtOnce] = [0, 0];
  await copyInOrder(keys.toSorted(), {
    layouts: [],
    atOnce: 4,
    describe: (key) => ({ key, keepsDate }),
    remove: async (key) => void events.push(`remove ${key}`),
    copy: async (key, position) => {
      mostAtOnce = Math.max(mostAtOnce, ++running);
      await position.beforeWrite();
      await new Promise(setImmediate);
      events.push(key);
      running--;
      return 'written';
    },
  });
  return { events, mostAtOnce };
}

test('nested last files are removed from the outside in, and written from the inside out', async () => {
  const order = ['step-1/model/a', 'step-1/model/.metadata', 'step-1/_SUCCESS'];
  expect((await copy(order)).events).toEqual([`remove ${order[2]}`, `remove ${order[1]}`, ...order]);
});

test.each([
  ['sample-N.pt', 20],
  ['day=N/_SUCCESS', 20],
  ['2026/10/N/_SUCCESS', 20],
  ['run-N/step-1.pt', 20],
  ['step-N.pt', 20_001],
])('%s is copied in parallel if there are %i', async (name, length) => {
  const { events, mostAtOnce } = await copy(Array.from({ length }, (_, at) => name.replace('N', String(at))));
  expect([events.length, mostAtOnce]).toEqual([length, 4]);
});

test('steps that keep their dates are copied in parallel, after the highest', async () => {
  const keys = Array.from({ length: 20 }, (_, at) => `step-${at}.pt`);
  const { events, mostAtOnce } = await copy(keys, { keepsDate: true });
  expect([events[0], events.length, mostAtOnce]).toEqual(['step-19.pt', 20, 4]);
});

test('a last file is deleted before the shards on earlier pages', async () => {
  const pages = [['log', 'step-1/a'], ['step-1/b'], ['step-1/meta.pt', 'z']].map((page) =>
    page.map((key) => ({ key })),
  );
  const batches = await Array.fromAsync(new DeleteOrder([]).batches(pages), (batch) => batch.map(({ key }) => key));
  expect(batches).toEqual([['log'], ['step-1/meta.pt'], ['step-1/a', 'step-1/b', 'z']]);
});
