import { expect, test } from 'vitest';
import { copyInOrder } from './copy-order.ts';
import { DeleteOrder } from './delete-order.ts';
import { lastFilesAround } from './names.ts';

async function copy(keys: readonly string[], failing?: string) {
  const written: string[] = [];
  let [running, mostAtOnce] = [0, 0];
  await copyInOrder(keys.toSorted(), {
    atOnce: 4,
    keyOf: (key) => key,
    copy: async (key, heldBack) => {
      if (key === failing || heldBack !== undefined) return 'failed';
      mostAtOnce = Math.max(mostAtOnce, ++running);
      await new Promise(setImmediate);
      written.push(key);
      running--;
      return 'done';
    },
  });
  return { written, mostAtOnce };
}

const nested = ['t/model/a', 't/model/.metadata', 't/meta.pt', 't/_SUCCESS', '_SUCCESS'];

test('nested last files are written from the inside out, and removed from the outside in', async () => {
  expect(await copy(nested)).toEqual({ written: nested, mostAtOnce: 1 });
  for (const [at, key] of nested.entries())
    expect(lastFilesAround(key).filter((last) => nested.includes(last))).toEqual(nested.slice(at + 1).reverse());
});

test('a failure holds back the last files around it, unless it is that of a folder marker', async () => {
  const other = ['u/', 'u/a', 'u/_SUCCESS'];
  expect((await copy([...nested, ...other], 't/model/a')).written).toEqual(other);
  expect((await copy(other, 'u/')).written).toEqual(other.slice(1));
});

test.each(['step-N.pt', 'step-N/_SUCCESS'])('many files like %s are copied in parallel', async (name) => {
  const { written, mostAtOnce } = await copy(Array.from({ length: 20 }, (_, at) => name.replace('N', String(at))));
  expect([written.length, mostAtOnce]).toEqual([20, 4]);
});

test('a last file is deleted before the files on earlier pages', async () => {
  const pages = [['t/a'], ['t/b'], ['t/meta.pt', 'z']].map((page) => page.map((key) => ({ key })));
  const batches = await Array.fromAsync(new DeleteOrder().batches(pages), (batch) => batch.map(({ key }) => key));
  expect(batches).toEqual([['t/meta.pt'], ['t/a', 't/b', 'z']]);
});

test('a long listing is deleted while it is read', async () => {
  function* endless() {
    for (;;) yield Array.from({ length: 1000 }, () => ({ key: 'a' }));
  }
  expect((await new DeleteOrder().batches(endless()).next()).value).toHaveLength(1000);
});
