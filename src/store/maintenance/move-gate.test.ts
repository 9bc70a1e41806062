import { expect, test } from 'vitest';
import { startCodedStorage } from '../../../test/support/coded-blocks.ts';
import { present } from '../../base/assert.ts';
import { nameOfVolume } from '../replica/volume-names.ts';
import { whyMoveMustWait } from './move-gate.ts';

test('a conversion to a code waits for an offline volume', async () => {
  const { registry, repair, classId } = await startCodedStorage('2+2');
  const first = present(registry.all()[0], 'a volume');
  first.isOffline = true;
  expect(await whyMoveMustWait(repair, classId, new Set())).toBe(
    `volume ${nameOfVolume(repair.registry, first.entry.id)}, which is offline`,
  );
  first.isOffline = false;
  expect(await whyMoveMustWait(repair, classId, new Set())).toBeUndefined();
});
