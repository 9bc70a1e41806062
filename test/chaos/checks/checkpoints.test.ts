import { expect, test } from 'vitest';
import { missingFiles } from './checkpoints.ts';
import type { StoredObject } from './history.ts';

function file(key: string): StoredObject {
  const write = { calledMs: 0, returnedMs: 1 };
  return { tenant: 'alice', bucket: 'runs', site: 'east', key, label: key, bytes: 1, write };
}

const checkpoints = [20, 21, 22, 23].map((step) => ({
  step,
  shards: [file(`${step}/shard`)],
  lastFile: file(`${step}/last`),
}));

test.for([
  { name: 'a finished deletion', gone: ['21/last', '21/shard'], missing: [] },
  { name: 'an interrupted deletion', gone: ['21/last'], missing: [] },
  { name: 'a shard that went first', gone: ['21/shard'], missing: ['21/shard'] },
  { name: 'a deleted multiple', gone: ['20/last'], missing: ['20/last'] },
  { name: 'a deletion with only one successor', gone: ['22/last'], missing: ['22/last'] },
  { name: 'the loss of the newest', gone: ['23/last'], missing: ['23/last'] },
  { name: 'a replica that lags', gone: ['23/last'], unknown: '23/last', missing: [] },
])('the check of checkpoints judges $name', ({ gone, unknown, missing }) => {
  const found = missingFiles(
    checkpoints,
    ({ key }) => !gone.includes(key),
    ({ key }) => key !== unknown,
  );
  expect([...found.keys()].map(({ key }) => key)).toEqual(missing);
});
