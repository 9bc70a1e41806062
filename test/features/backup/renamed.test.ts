import { expect, test } from 'vitest';
import { restoreObjects } from '../../../src/features/backup/restore-objects.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { Backups } from './in-memory.ts';

test('a bucket under another name keeps what the policy denies, and grants nothing', async () => {
  const backups = await Backups.start();
  const { store, context } = backups.storage;
  const about = { Principal: '*', Action: 's3:GetObject' };
  const Statement = [
    { ...about, Effect: 'Allow', Resource: 'arn:aws:s3:::runs/*' },
    { ...about, Effect: 'Deny', Resource: 'arn:aws:s3:::runs/payroll/*' },
  ];
  await store.changeBucket('runs', { policy: JSON.stringify({ Version: '2012-10-17', Statement }) });
  const snapshot = await backups.backUp();
  await restoreObjects(backups.open(), snapshot, context, { bucket: 'runs', into: 'copy' });
  expect(JSON.parse((await findBucket(context.kv, 'copy')).record.policy ?? '{}')).toEqual({
    Version: '2012-10-17',
    Statement: [{ ...about, Effect: 'Deny', Resource: ['arn:aws:s3:::copy/payroll/*'] }],
  });
});
