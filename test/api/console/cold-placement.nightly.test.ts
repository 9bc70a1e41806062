import { randomBytes } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { KiB } from '../../../src/base/units.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';
import { shownCommand } from './pages.ts';

describe.skipIf(noBrowser)(`a cold placement in the console${needsBrowser}`, () => {
  const browser = useBrowser();

  test('is added, shown with its bytes, used by rules, and removed', async () => {
    await using site = await TestSite.start('a', { adminListen: '127.0.0.1:0', volumes: 6 });
    const [s3, Bucket, StorageClass] = [site.client(), 'runs', 'STANDARD_IA'] as const;
    await site.admin.createBucket({ bucket: Bucket, copies: 3 });
    await using visit = await browser.open(site.admin, site.server.credentials, '/buckets/runs/settings');
    const { page } = visit;
    const [cold, lifecycle] = [visit.section('Cold placement'), visit.section('Lifecycle')];

    await cold.getByRole('button', { name: 'Add' }).click();
    await page.getByRole('combobox', { name: 'erasure code' }).selectOption('4+2');
    expect(await shownCommand(visit)).toBe('copyset bucket placement runs any --erasure 4+2 --cold');
    await visit.confirm('Apply');
    await cold.getByText('4+2 fragments').waitFor();

    await s3.putObject({ Bucket, Key: 'new', Body: randomBytes(200 * KiB) });
    await s3.putObject({ Bucket, Key: 'old', Body: randomBytes(300 * KiB), StorageClass });
    const theirs = {
      ID: 'theirs',
      Status: 'Enabled' as const,
      Filter: { Prefix: 'logs/' },
      Transitions: [{ Date: new Date('2040-01-01'), StorageClass }],
      NoncurrentVersionTransitions: [{ NoncurrentDays: 0, NewerNoncurrentVersions: 2, StorageClass }],
    };
    await s3.putBucketLifecycleConfiguration({ Bucket, LifecycleConfiguration: { Rules: [theirs] } });
    await page.reload();
    await lifecycle.getByText('to the cold placement from 2040-01-01 on').waitFor();
    await lifecycle.getByRole('button', { name: 'Add rule' }).click();
    await page.getByLabel('Make objects cold').fill('0');
    await page.getByRole('button', { name: 'Dry run' }).click();
    await page.getByText('move 1 item with 200 KiB').waitFor();
    await page.getByLabel('Make objects cold').fill('30');
    await visit.review('cold-rule');
    await visit.confirm('Add rule');
    await lifecycle.getByText('to the cold placement after 30 days').waitFor();
    const { Rules } = await s3.getBucketLifecycleConfiguration({ Bucket });
    expect(Rules).toEqual([theirs, expect.objectContaining({ Transitions: [{ Days: 30, StorageClass }] })]);
    await cold.getByText('300 KiB').waitFor();
    await visit.review('cold-settings');

    await page.goto('/objects');
    await page.getByText('200 KiB ordinary, 300 KiB cold').waitFor();
    await visit.review('cold-buckets');
    await page.getByRole('link', { name: 'runs' }).click();
    await page.getByRole('link', { name: 'old', exact: true }).first().click();
    await visit.section('Details').getByText('STANDARD_IA (cold)').waitFor();

    await s3.deleteBucketLifecycle({ Bucket });
    await page.goto('/buckets/runs/settings');
    await cold.getByRole('button', { name: 'Change' }).click();
    await page.getByLabel('Remove the cold placement').check();
    expect(await shownCommand(visit)).toBe('copyset bucket placement runs none --cold');
    await visit.confirm('Apply');
    await cold.getByText('None').waitFor();
  });
});
