/** If only a share of the long tests runs, life.test.ts replaces this one. */
import { test } from 'vitest';
import { isFullRun } from '../../../tools/long-share.ts';
import { modelLife } from './life.conformance.ts';

const name = 'a model repository of 3 GiB';

if (!isFullRun) test.skip(`${name}: skipped: only in a full run`);
else {
  modelLife(name, {
    size: { shards: 6, layersPerShard: 4, width: 4096, adapters: 60 },
    blockBytes: 8 * 2 ** 20,
    timeoutMs: 3_600_000,
  });
}
