import { expect, test } from 'vitest';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { KiB } from '../../base/units.ts';

test('settings that are each within their limit cannot fill the record of a bucket together', async () => {
  const { store } = await startMemoryStorage({ volumes: 3 });
  await store.createBucket('models');
  const text = ' '.repeat(64 * KiB);
  await store.changeBucket('models', { policy: text, cors: text, publicAccessBlock: text });
  const local = Array.from({ length: 1000 }, (_, at) => String(at).padEnd(96, 'x'));
  const declare = () => store.changeBucket('models', { hubNamespaces: { declare: { local } } }).then(() => 'stored');
  await expect(declare()).rejects.toMatchObject({ code: 'request.too_large' });
  await store.changeBucket('models', { cors: undefined });
  expect(await declare()).toBe('stored');
});
