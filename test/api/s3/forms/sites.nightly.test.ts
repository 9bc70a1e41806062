/** Form uploads together with sites, data threads, versioning and events. */
import { randomBytes } from 'node:crypto';
import { expect, test, vi } from 'vitest';
import { MiB } from '../../../../src/base/units.ts';
import { notifying, Receiver } from '../../../features/events/receiver.ts';
import { startJoinedSites } from '../../../support/joined-sites.ts';
import { signForm, submit } from './forms.ts';

const Bucket = 'bucket';
const patiently = { timeout: 60_000, interval: 100 };

test('a replica forwards a form to the home, which reports it as a POST', async () => {
  await using receiver = await Receiver.start();
  await using sites = await startJoinedSites(['a', 'b'], { ...receiver.settings, threads: 1 });
  const [home, replica] = [sites.a.client(), sites.b.client()];
  await home.createBucket({ Bucket });
  await home.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
  await home.putBucketNotificationConfiguration(notifying(Bucket, { Events: ['s3:ObjectCreated:Post'] }));
  await sites.a.admin.replicateBucket({ bucket: Bucket, sites: ['a', 'b'] });
  await vi.waitFor(() => replica.headBucket({ Bucket }), patiently);
  const file = randomBytes(2 * MiB);
  const form = await signForm(replica, {
    Fields: { success_action_redirect: 'https://app.example/' },
    Conditions: [['content-length-range', 10, file.length]],
  });
  expect((await submit(form, { file: 'small' })).outcome).toBe('400 EntityTooSmall');
  const { outcome, headers } = await submit(form, { file });
  expect([outcome, headers.get('location')]).toEqual(['303', expect.stringContaining('app.example/?bucket=')]);
  for (const client of [replica, home]) {
    const { Body, VersionId } = await client.getObject({ Bucket, Key: 'key' });
    expect(file.equals((await Body?.transformToByteArray()) ?? Buffer.alloc(0))).toBe(true);
    expect(VersionId).toBe(headers.get('x-amz-version-id'));
  }
  await expect.poll(() => receiver.lines, patiently).toEqual(['ObjectCreated:Post key']);
});
