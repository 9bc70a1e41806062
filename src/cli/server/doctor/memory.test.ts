import { expect, test } from 'vitest';
import { MiB } from '../../../base/units.ts';
import { checkMemory } from './memory.ts';

test('the data threads of a stopped server count', async () => {
  const options = { directory: '/nonexistent', catalog: undefined, memoryBytes: 512 * MiB, threads: 16 };
  const [diagnosis] = await checkMemory(options, undefined);
  expect(diagnosis?.message).toContain('needs up to 2.6 GiB');
});
