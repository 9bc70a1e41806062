import { expect, test } from 'vitest';
import { missingFiles } from './checkpoints.ts';
import type { StoredObject } from './history.ts';

function file(key: string): StoredObject {
  const write = { calledMs: 0, returnedMs: 1 };
  return { tenant: 'alice', bucket: 'runs', site: 'east', key, label: key, bytes: 1, write };
}

const checkpoints = [19, 20, 21, 22, 23, 24, 25].map((step) => ({
  step,
  shards: [file(`${step}/shard`)],
  commit: [19, 25].includes(step) ? undefined : file(`${step}/commit`),
}));

test.for([
  { name: 'a finished deletion', gone: ['21/shard', '21/commit'], missing: [] },
  { name: 'an interrupted deletion', gone: ['21/shard'], missing: [] },
  { name: 'the loss of an uncommitted file', gone: ['19/shard'], missing: ['19/shard'] },
  { name: 'a deleted multiple', gone: ['20/shard'], missing: ['20/shard'] },
  { name: 'a deletion that counts an uncommitted save', gone: ['22/shard'], missing: ['22/shard'] },
  { name: 'a deletion that counts a broken save', gone: ['21/shard', '23/shard'], missing: ['21/shard', '23/shard'] },
  { name: 'the loss of the newest commit', gone: ['24/commit'], missing: ['24/commit'] },
  { name: 'a replica that lags', gone: ['24/commit'], unknown: '24/commit', missing: [] },
])('the check of checkpoints judges $name', ({ gone, unknown, missing }) => {
  const found = missingFiles(
    checkpoints,
    ({ key }) => !gone.includes(key),
    ({ key }) => key !== unknown,
  );
  expect([...found.keys()].map(({ key }) => key)).toEqual(missing);
});
