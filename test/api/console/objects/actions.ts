/**
 * Every action of the two pages that has a dialog, with its effect as an S3 client sees it. The same steps test the
 * buttons and the commands that the dialogs show.
 */
import { expect } from 'vitest';
import type { TestSite } from '../../../support/joined-sites.ts';
import type { Visit } from '../browser.ts';
import { type Complete, click, contentOf, linkTo, pathOf } from './support.ts';

/** The key needs quotes in a shell, and escapes in a URL and in XML. */
const Key = `run 1/it's $HOME & <b>+%41.txt`;

export async function changeObjects(visit: Visit, site: TestSite, complete: Complete): Promise<void> {
  const { page } = visit;
  const [s3, Bucket] = [site.client(), 'actions'];
  await click(visit, 'Create bucket');
  await page.getByLabel('Name').fill(Bucket);
  await page.getByRole('combobox', { name: 'Copies' }).selectOption('2');
  await complete('Create');
  expect(await site.admin.listBuckets({})).toContainEqual(expect.objectContaining({ name: Bucket, copies: 2 }));

  await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
  const first = await s3.putObject({ Bucket, Key, Body: 'first', ServerSideEncryption: 'AES256' });
  const second = await s3.putObject({ Bucket, Key, Body: 'second' });
  await page.goto(pathOf(Bucket, { key: Key }));
  await click(visit, 'Edit tags');
  await page.getByLabel('Key of tag 1').fill('stage');
  await page.getByLabel('Value of tag 1').fill('release 1');
  await complete('Save');
  expect((await s3.getObjectTagging({ Bucket, Key })).TagSet).toEqual([{ Key: 'stage', Value: 'release 1' }]);

  await click(visit, 'Delete');
  await complete('Delete', Bucket);
  expect(await contentOf(s3, Bucket, Key)).toBeUndefined();

  await page.goto(pathOf(Bucket, { prefix: 'run 1/' }));
  await page.getByText('This folder is empty').waitFor();
  await page.getByRole('switch', { name: 'Show deleted objects' }).click();
  await linkTo(visit, Key.slice('run 1/'.length)).click();
  await page
    .getByRole('row', { name: String(first.VersionId) })
    .getByRole('button', { name: 'Restore' })
    .click();
  await page.getByText('All other versions stay').waitFor();
  await complete('Restore');
  expect(await contentOf(s3, Bucket, Key)).toBe('first');

  await click(visit, `Delete the version ${second.VersionId}`);
  await complete('Delete', Bucket);
  await expect(s3.getObject({ Bucket, Key, VersionId: second.VersionId })).rejects.toThrow();

  for (const key of ['run 1/deep/a\u0001b', 'run 1/deep/a\rb', 'run 10'])
    await s3.putObject({ Bucket, Key: key, Body: key });
  await page.goto(pathOf(Bucket, { prefix: 'run 1/' }));
  await click(visit, 'Delete folder');
  await complete('Delete', Bucket);
  expect((await s3.listObjectsV2({ Bucket })).Contents).toMatchObject([{ Key: 'run 10' }]);
}

/** Two sites of one group. The page is that of the first. */
type Sites = readonly [TestSite, TestSite];

export async function changeSettings(visit: Visit, sites: Sites, complete: Complete): Promise<void> {
  await changeStorage(visit, sites[0], complete);
  await changeProtection(visit, sites, complete);
}

function settingsOf(visit: Visit, site: TestSite) {
  const { page } = visit;
  const [s3, Bucket] = [site.client(), 'settings'];
  const open = (setting: string, name = 'Change') =>
    visit
      .section(new RegExp(`^${setting}$`))
      .getByRole('button', { name })
      .click();
  const field = (label: string) => page.getByRole('dialog').getByLabel(label);
  const status = async () => (await site.admin.listBuckets({})).find(({ name }) => name === Bucket);
  return { s3, Bucket, open, field, status };
}

async function changeStorage(visit: Visit, site: TestSite, complete: Complete): Promise<void> {
  const { page } = visit;
  const { s3, Bucket, open, field, status } = settingsOf(visit, site);
  await s3.createBucket({ Bucket });
  const kept = {
    ID: 'kept',
    Status: 'Enabled' as const,
    Filter: { And: { Prefix: 'a&b/', Tags: [{ Key: 'k', Value: '1' }], ObjectSizeGreaterThan: 5 } },
    NoncurrentVersionExpiration: { NoncurrentDays: 3, NewerNoncurrentVersions: 2 },
  };
  await s3.putBucketLifecycleConfiguration({ Bucket, LifecycleConfiguration: { Rules: [kept] } });
  await page.goto(`/buckets/${Bucket}/settings`);

  await open('Copies');
  await page.getByRole('combobox', { name: 'Copies' }).selectOption('2');
  // Fewer copies weaken a guarantee, so the server refuses until the loss is accepted.
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('to confirm').fill(Bucket);
  await dialog.getByRole('button', { name: 'Apply' }).click();
  await dialog.getByRole('checkbox').check();
  await complete('Apply');
  await open('Quota');
  await field('Limit').fill('500');
  await complete('Save');
  expect(await status()).toMatchObject({ copies: 2, quotaBytes: 500 * 2 ** 30 });

  await open('Versioning', 'Turn on');
  await complete('Turn on');
  expect(await s3.getBucketVersioning({ Bucket })).toMatchObject({ Status: 'Enabled' });

  await open('Lifecycle', 'Add rule');
  await field('Prefix').fill('tmp/');
  await field('Delete objects').fill('7');
  await click(visit, 'Dry run');
  await page.getByText('Today, this would delete 0 items').waitFor();
  await complete('Add rule', Bucket);
  const added = { ID: expect.any(String), Status: 'Enabled', Filter: { Prefix: 'tmp/' }, Expiration: { Days: 7 } };
  expect((await s3.getBucketLifecycleConfiguration({ Bucket })).Rules).toEqual([kept, added]);
  await open('Lifecycle', 'Add rule');
  await field('Delete old versions').fill('30');
  await complete('Add rule', Bucket);
  expect((await s3.getBucketLifecycleConfiguration({ Bucket })).Rules?.at(-1)).toMatchObject({
    NoncurrentVersionExpiration: { NoncurrentDays: 30 },
    Expiration: { ExpiredObjectDeleteMarker: true },
  });
}

async function changeProtection(visit: Visit, [site, other]: Sites, complete: Complete): Promise<void> {
  const { page } = visit;
  const { s3, Bucket, open, field, status } = settingsOf(visit, site);
  await open('CORS', 'Add rule');
  await field('Origins').fill('https://app.example.com');
  await complete('Add rule');
  expect((await s3.getBucketCors({ Bucket })).CORSRules).toMatchObject([
    { AllowedOrigins: ['https://app.example.com'] },
  ]);
  await open('CORS', 'Remove the rule');
  await complete('Remove');
  await expect(s3.getBucketCors({ Bucket })).rejects.toMatchObject({ name: 'NoSuchCORSConfiguration' });

  await open('Policy');
  await click(visit, 'Start with public downloads');
  await complete('Save', Bucket);
  expect((await s3.getBucketPolicyStatus({ Bucket })).PolicyStatus).toEqual({ IsPublic: true });

  await open('Default encryption');
  await field('(SSE-S3)').check();
  await complete('Save');
  await open('Object lock', 'Turn on');
  await field('Governance').check();
  await complete('Save', Bucket);
  const objectLock = { defaultRetention: { mode: 'GOVERNANCE', days: 30 } };
  expect(await status()).toMatchObject({ encryption: 'sse-s3', objectLock });

  await open('Replication');
  await page.getByRole('checkbox', { name: other.name }).check();
  await complete('Apply');
  await expect.poll(() => other.client().headBucket({ Bucket }), { timeout: 30_000 }).toBeDefined();
}

export async function deleteBucket(visit: Visit, site: TestSite, complete: Complete): Promise<void> {
  const [s3, Bucket] = [site.client(), 'unwanted'];
  await s3.createBucket({ Bucket });
  await visit.page.goto(`/buckets/${Bucket}/settings`);
  await click(visit, 'Delete');
  await complete('Delete', Bucket);
  await expect(s3.headBucket({ Bucket })).rejects.toMatchObject({ name: 'NotFound' });
}
