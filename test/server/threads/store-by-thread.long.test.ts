/** Runs the tests of the object API with a store in another thread. CI runs them through a message channel instead. */
import { test } from 'vitest';
import { isFullRun } from '../../../tools/long-share.ts';

process.env.COPYSET_TEST_STORE = 'thread';
if (isFullRun) {
  await import('../../../src/store/object/object-store.test.ts');
  await import('../../../src/store/object/uploads.test.ts');
  await import('../../../src/store/object/versions.test.ts');
} else test.skip('the object API with a store in another thread: skipped: only in a full run');
