import { expect, test } from 'vitest';
import { startTestS3Api } from '../../../test/support/s3-api.ts';
import { MetricRegistry } from '../../base/observe/metrics/registry.ts';
import { objectLockMetrics } from './object-lock-metrics.ts';

test('each version that object lock saves is counted, and no other failure', async () => {
  await using s3 = await startTestS3Api();
  const objectLock = { defaultRetention: { mode: 'COMPLIANCE', days: 1 } } as const;
  await s3.storage.store.changeBucket('bucket', { versioning: 'enabled', objectLock });
  const id = (await s3.put('/bucket/key', 'data')).headers.get('x-amz-version-id');
  await s3.delete(`/bucket/key?versionId=${id}`);
  const objects = [id, id, 'invalid'].map((each) => `<Object><Key>key</Key><VersionId>${each}</VersionId></Object>`);
  await s3.post('/bucket?delete', `<Delete>${objects.join('')}</Delete>`);
  await s3.recorded(3);
  const metrics = new MetricRegistry();
  s3.records.forEach(objectLockMetrics(metrics));
  expect(metrics.print()).toContain('copyset_object_lock_refusals_total 3\n');
});
