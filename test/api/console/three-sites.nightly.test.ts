/** The page Sites. The tests build on each other: they connect three sites, lose one, and bring it back. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { patiently } from '../../support/dev-site.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';
import { acceptLosses, choose, markup, runShownCommand, shownCommand, textOf } from './pages.ts';

describe.skipIf(noBrowser)(`the page Sites with three sites${needsBrowser}`, () => {
  const browser = useBrowser();
  const running = new AsyncDisposableStack();
  let [east, west, north] = [] as unknown as [TestSite, TestSite, TestSite];
  const open = (site: TestSite, path = '/sites') => browser.open(site.admin, site.server.credentials, path);
  const bucketAt = async ({ admin }: TestSite, name: string) =>
    (await admin.listReplication()).find(({ bucket }) => bucket === name);
  const untilInSync = (site: TestSite, bucket: string, count: number) =>
    expect
      .poll(async () => (await bucketAt(site, bucket))?.links.map(({ state }) => state), patiently)
      .toEqual(Array(count).fill('in-sync'));

  beforeAll(async () => {
    const start = async (name: string) => running.use(await TestSite.start(name, { adminListen: '127.0.0.1:0' }));
    east = await start('east');
    west = await start('west');
    north = await start('north');
    for (const Bucket of ['runs', 'models', 'shared']) await east.client().createBucket({ Bucket });
    await east.client().putObject({ Bucket: 'runs', Key: 'first', Body: 'one' });
  });
  afterAll(() => running.disposeAsync());

  test('connects two sites, and replicates a bucket', async () => {
    await using visit = await open(east);
    const { page } = visit;
    await page.getByRole('button', { name: 'Invite a site' }).waitFor();
    await visit.review('sites-empty');
    await page.getByRole('button', { name: 'Invite a site' }).click();
    await page.getByLabel('Name of the other site').fill('west');
    await page.getByLabel('Name of this site').fill('east');
    await visit.confirm('Create the invitation');
    await page.getByText('Keep it secret').waitFor();
    await using other = await open(west, '/sites?action=join');
    await other.page.getByLabel('Invitation').fill(await shownCommand(visit));
    await other.confirm('Join');
    await page.getByRole('button', { name: 'Done' }).click();

    await page.getByRole('button', { name: 'Replicate a bucket' }).click();
    await page.getByLabel('Bucket', { exact: true }).selectOption('runs');
    await visit.review('sites-replicate');
    await visit.confirm('Replicate');
    await page.getByRole('img', { name: 'From east to west: 1 bucket, in sync, safe up to' }).waitFor();
    expect(await textOf(west.client(), 'runs', 'first')).toBe('one');

    await east.admit(north);
    await page.getByRole('img', { name: 'Site north' }).waitFor();
    await page.getByRole('button', { name: 'Replicate a bucket' }).click();
    await page.getByLabel('Bucket', { exact: true }).selectOption('shared');
    await page.getByRole('checkbox', { name: 'west' }).check();
    await page.getByRole('radio', { name: 'Multi-primary' }).check();
    await runShownCommand(visit, east.directory);
    expect(await bucketAt(east, 'shared')).toMatchObject({ writers: ['east', 'west'] });
  });

  test('lists a conflict, and restores the hidden version', async () => {
    await west.stop();
    await east.client().putObject({ Bucket: 'shared', Key: markup, Body: 'from east' });
    await east.stop();
    await west.start();
    await west.client().putObject({ Bucket: 'shared', Key: markup, Body: 'from the west' });
    await east.start();
    await east.admin.replicateBucket({ bucket: 'models', sites: ['west', 'north'], standby: 'north' });
    await using visit = await open(east);
    await visit.section('Conflicts').getByRole('link', { name: markup }).waitFor();
    await visit.review('sites');
    await choose(visit, `the conflict of ${markup}`, 'Restore the hidden version');
    await visit.confirm('Restore', 'shared');
    expect(await textOf(east.client(), 'shared', markup)).toBe('from east');
  });

  test('moves a home without force while the old one answers', async () => {
    await untilInSync(north, 'models', 1);
    await using visit = await open(north, '/sites?action=failover:models');
    await visit.page.getByText('moves from site east to north. Nothing is lost').waitFor();
    expect(await shownCommand(visit)).toBe('copyset failover models');
    await visit.confirm('Move the home', 'models');
    await visit.page.getByText('No write was lost').waitFor();
    expect(await bucketAt(north, 'models')).toMatchObject({ home: 'north', epoch: 0 });
  });

  test('says what a forced failover loses, and accepts writes afterwards', async () => {
    await untilInSync(west, 'runs', 1);
    await expect.poll(async () => (await bucketAt(north, 'models'))?.standby?.state, patiently).toBe('ready');
    await using visit = await open(west);
    const { page } = visit;
    await east.stop();
    await page.getByRole('img', { name: 'Site east is unreachable' }).waitFor();
    await visit.review('sites-outage');
    await page.getByRole('button', { name: 'Take over from site east' }).click();
    await page.getByText('It is multi-primary, so it accepts ordinary writes').waitFor();
    await page.getByText('A lock may be granted again early').waitFor();
    await page.getByText('Safe: everything that site east acknowledged before').first().waitFor();
    expect(await shownCommand(visit)).toBe('copyset failover --from east --force');
    const force = page.getByRole('button', { name: 'Force the failover' });
    await page.getByLabel('to confirm').fill('east');
    expect(await force.isDisabled()).toBe(true);
    await page.getByLabel('I accept this').check();
    await visit.review('sites-failover');
    expect(await bucketAt(west, 'runs')).toMatchObject({ home: 'east' });
    await visit.confirm('Force the failover');
    await page.getByRole('dialog', { name: 'The failover is done' }).waitFor();
    await visit.review('sites-failover-done');
    await north.client().putObject({ Bucket: 'models', Key: 'without-standby', Body: 'x' });
    await west.client().putObject({ Bucket: 'runs', Key: 'second', Body: 'two' });
    expect(await textOf(west.client(), 'runs', 'second')).toBe('two');
    expect(await west.admin.listSites()).toMatchObject({ home: 'west' });
  });

  test('brings the lost site back', async () => {
    await east.start();
    await using visit = await open(east);
    const { page } = visit;
    await page.getByRole('button', { name: 'Fail back' }).click();
    await page.getByLabel('Move nothing back').check();
    await page.getByText('s3://runs: stays in site west').waitFor();
    expect(await shownCommand(visit)).toBe('copyset failback --stay');
    await page.getByLabel('Move nothing back').uncheck();
    await page.getByText('s3://runs: moves from site west to east').waitFor();
    await visit.review('sites-failback');
    await visit.confirm('Fail back', 'east');
    await page.getByRole('dialog', { name: 'The failback is done' }).waitFor();
    expect(await bucketAt(east, 'runs')).toMatchObject({ home: 'east' });
    expect(await east.admin.listSites()).toMatchObject({ home: 'east' });
    expect(await textOf(east.client(), 'runs', 'second')).toBe('two');
  });

  test('shows a new plan if a site goes down during the dialog, and can leave everything where it is', async () => {
    await untilInSync(west, 'runs', 1);
    await using visit = await open(west);
    const { page } = visit;
    await choose(visit, 'site east', 'Take over from this site');
    await page.getByText('s3://runs: moves from site east to west').waitFor();
    await east.stop();
    await page.getByText('s3://runs: site east cannot hand it over').waitFor();
    await page.getByLabel('to confirm').fill('east');
    await page.getByLabel('I accept this').check();
    expect(await bucketAt(west, 'runs')).toMatchObject({ home: 'east' });
    await visit.confirm('Force the failover');

    await east.start();
    await using other = await open(east);
    await other.page.getByRole('button', { name: 'Fail back' }).click();
    await other.page.getByLabel('Move nothing back').check();
    await other.confirm('Fail back', 'east');
    await other.page.getByRole('button', { name: 'Fail back' }).waitFor({ state: 'detached' });
    expect(await bucketAt(west, 'runs')).toMatchObject({ home: 'west' });
  });

  test('names the losses of a replacement, a stop, a removal and a departure, and accepts them', async () => {
    await using visit = await open(west, '/sites?action=invite');
    const { page } = visit;
    await page.getByLabel('Name of the other site').fill('east');
    await acceptLosses(visit, 'east', 'Site east answers');
    expect(await shownCommand(visit)).toBe('copyset site invite east --replace --force');
    await visit.confirm('Create the invitation');
    await page.getByRole('button', { name: 'Done' }).click();

    await choose(visit, 'bucket runs', 'Stop replicating');
    await acceptLosses(visit, 'runs', 'no longer be replicated to site east');
    await visit.review('sites-losses');
    await visit.confirm('Stop replicating');
    expect(await bucketAt(west, 'runs')).toBeUndefined();

    await using leaving = await open(north, '/sites?action=leave:north');
    await acceptLosses(leaving, 'north', 'models');
    await leaving.confirm('Leave');
    await leaving.section('Dropped copies').getByText('models').waitFor();
    await leaving.review('sites-dropped');

    await choose(visit, 'site east', 'Remove from the group');
    await acceptLosses(visit, 'east', 'shared');
    await visit.confirm('Remove');
    expect((await west.admin.listSites()).sites).toMatchObject([{ name: 'west' }]);
  });
});
