import { rename } from 'node:fs/promises';
import { join } from 'node:path';
import type { Route } from 'playwright-core';
import { describe, expect, test } from 'vitest';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';
import { acceptLosses, choose, expectLimits, shownCommand, textOf } from './pages.ts';

describe.skipIf(noBrowser)(`the page Sites${needsBrowser}`, () => {
  const browser = useBrowser();

  test('shows the links, and lets a key that is no administrator force the failover of a bucket', async () => {
    await using sites = await startJoinedSites(['east', 'west'], { adminListen: '127.0.0.1:0' });
    const { east, west } = sites;
    await east.client().createBucket({ Bucket: 'runs' });
    await east.client().putObject({ Bucket: 'runs', Key: 'first', Body: 'one' });
    await east.admin.replicateBucket({ bucket: 'runs', sites: ['west'] });
    await expectLimits(browser, east.admin, '/sites?action=stop:runs', 'east → west');
    const Action = ['admin:ReadOnly', 'admin:takeOverBucket'];
    const policy = JSON.stringify({ Version: '2012-10-17', Statement: [{ Effect: 'Allow', Action, Resource: '*' }] });
    const key = await east.admin.createKey({ name: 'on-call', policy });
    await expect.poll(async () => (await west.admin.listKeys({})).map(({ name }) => name)).toContain('on-call');
    await using visit = await browser.open(west.admin, key, '/sites');
    const { page } = visit;
    await page.getByRole('img', { name: 'From east to west: 1 bucket, in sync, safe up to' }).waitFor();
    await east.stop();
    const picture = page.getByRole('img', { name: 'Site east is unreachable' });
    expect(await picture.getAttribute('aria-label')).toContain('1 bucket, unreachable');
    await visit.section('Links').getByText('and take over from it (run').waitFor();
    await visit.review('sites-two');

    expect(await page.getByRole('button', { name: 'Take over' }).count()).toBe(0);
    await page.getByRole('button', { name: 'Fail over' }).click();
    await page.getByText('Safe: everything that site east acknowledged before').waitFor();
    await page.getByText('A lock may be granted again early').waitFor();
    expect(await shownCommand(visit)).toBe('copyset failover runs --force');
    await page.getByLabel('I accept this').check();
    await visit.confirm('Force the failover', 'runs');
    await page.getByRole('dialog', { name: 'The failover is done' }).waitFor();
    await west.client().putObject({ Bucket: 'runs', Key: 'second', Body: 'two' });
    expect(await textOf(west.client(), 'runs', 'second')).toBe('two');
    expect(await textOf(west.client(), 'runs', 'first')).toBe('one');
    await page.getByRole('button', { name: 'Done' }).click();
    await visit.section('Replicated buckets').getByText('unreachable, backlog unknown').waitFor();
  });

  test('forces only the change whose losses were accepted, and makes a dropped copy independent', async () => {
    await using sites = await startJoinedSites(['east', 'west', 'north'], { adminListen: '127.0.0.1:0', volumes: 1 });
    const { east, west } = sites;
    await east.client().createBucket({ Bucket: 'runs' });
    await east.admin.replicateBucket({ bucket: 'runs', sites: ['west', 'north'] });
    await expect.poll(async () => (await west.admin.listReplication())[0]?.links[0]?.state).toBe('in-sync');
    await using visit = await browser.open(east.admin, east.server.credentials, '/sites?action=replicate:runs');
    const { page } = visit;
    await page.getByRole('checkbox', { name: 'north' }).uncheck();
    await acceptLosses(visit, 'runs', 'no longer be replicated to site north');
    await page.getByRole('checkbox', { name: 'north' }).check();
    await page.getByRole('checkbox', { name: 'west' }).uncheck();
    expect(await shownCommand(visit)).toBe('copyset bucket replicate runs --sites north');
    await acceptLosses(visit, 'runs', 'no longer be replicated to site west');
    expect(await shownCommand(visit)).toBe('copyset bucket replicate runs --sites north --force');
    expect((await east.admin.listReplication())[0]?.sites).toHaveLength(3);
    await visit.confirm('Save');

    await using other = await browser.open(west.admin, west.server.credentials, '/sites');
    await other.section('Dropped copies').getByRole('button', { name: 'Make independent' }).click();
    const write = () => west.client().putObject({ Bucket: 'runs', Key: 'own', Body: 'x' });
    await expect(write()).rejects.toThrow('read-only');
    await other.confirm('Make independent', 'runs');
    await write();

    await choose(visit, 'bucket runs', 'Change the sites and roles');
    await page.getByRole('checkbox', { name: 'west' }).check();
    await page.getByRole('button', { name: 'Save' }).click();
    const refusal = page.getByRole('alert').getByText('Site west has an independent bucket runs');
    expect(await refusal.textContent()).not.toMatch(/--|copyset/);
    await page.getByLabel('I accept this').check();
    await visit.review('sites-independent');
    await visit.confirm('Save');
    expect(await west.admin.listReplication()).toMatchObject([{ bucket: 'runs', home: 'east' }]);
  });

  test('shows a limit in both sites, and who has set it', async () => {
    await using sites = await startJoinedSites(['east', 'west'], { adminListen: '127.0.0.1:0', volumes: 1 });
    const { east, west } = sites;
    await using visit = await browser.open(east.admin, east.server.credentials, '/sites?action=limit:west');
    await visit.page.getByLabel('MiB per second').fill('9'.repeat(12));
    await visit.page.getByText('Enter a number from').waitFor();
    await visit.page.getByLabel('MiB per second').fill('10');
    await visit.confirm('Save');
    await using other = await browser.open(west.admin, west.server.credentials, '/sites');
    await other.section('Group').getByText('set by east').waitFor();
    expect(await other.section('Group').textContent()).toMatch(/up to 10\S* MiB\/s/);
    await choose(other, 'site east', 'Limit the bandwidth');
    await other.page.getByText('only that site can raise its own').waitFor();
    await other.review('sites-limit');
  });

  test.each(['failover:runs', 'take-over:east'])('%s carries out only the plan that it shows', async (action) => {
    await using sites = await startJoinedSites(['east', 'west', 'north'], { adminListen: '127.0.0.1:0', volumes: 1 });
    const { east, west, north } = sites;
    await east.client().createBucket({ Bucket: 'runs' });
    await east.admin.replicateBucket({ bucket: 'runs', sites: ['west', 'north'] });
    await expect.poll(async () => (await west.admin.listReplication())[0]?.links[0]?.state).toBe('in-sync');
    await using visit = await browser.open(west.admin, west.server.credentials, `/sites?action=${action}`);
    const { page } = visit;
    await page.getByText('s3://runs: moves from site east to west').waitFor();
    await east.stop();
    await page.getByText('s3://runs: site east cannot hand it over').waitFor();
    await page.getByLabel('to confirm').fill(action === 'failover:runs' ? 'runs' : 'east');
    await page.getByLabel('I accept this').check();

    // The second site is lost between the click and its request, so the page cannot know of that.
    const loseNorth = (route: Route) => north.stop().then(() => route.continue());
    const force = page.getByRole('button', { name: 'Force the failover' });
    await expect.poll(() => force.isEnabled()).toBe(true);
    await page.route(/failOver|previewTakeOver/, loseNorth, { times: 1 });
    await force.click();
    await page.getByText('the plan has changed').waitFor();
    await page.getByText('Site north does not answer either').waitFor();
    expect(await page.getByLabel('I accept this').isChecked()).toBe(false);
    expect(await west.admin.listReplication()).toMatchObject([{ home: 'east' }]);
    await page.getByLabel('I accept this').check();
    await visit.confirm('Force the failover');
    await page.getByText('choose “Fail back” on its Sites page').waitFor();
  });

  test('does not show a link as healthy while the cold volumes of its replica fail', async () => {
    await using sites = await startJoinedSites(['east', 'west'], { adminListen: '127.0.0.1:0', volumes: 1 });
    const { east, west } = sites;
    const [bucket, path] = ['runs', join(west.directory, '..', 'hdd')];
    await east.admin.createBucket({ bucket });
    await east.admin.replicateBucket({ bucket, sites: ['west'] });
    const [first] = (await west.admin.status()).volumes;
    const place = (change: object) => Array.fromAsync(west.admin.placeBucket({ bucket, force: true, ...change }));
    await place({ placement: `${first?.kind}=1` });
    // With only two disks, the catalog would need the journal on the cold one.
    await west.admin.addVolume({ path: `${path}-spare`, kind: 'spare', force: true });
    await west.admin.addVolume({ path, kind: 'hdd', force: true });
    await expect.poll(async () => (await west.admin.status()).catalog.journals, { timeout: 60_000 }).toHaveLength(3);
    await place({ placement: 'hdd=1', copies: 1, cold: true });
    await west.stop();
    await rename(path, `${path}-away`);
    await west.start();
    await using visit = await browser.open(east.admin, east.server.credentials, '/sites');
    const badge = visit.section('Replicated buckets').getByText('in sync, cold volumes have failed');
    expect(await badge.getAttribute('data-tone')).toBe('warn');
    await visit.review('sites-cold');
  });

  test('warns in an open dialog about a site that is lost', async () => {
    await using sites = await startJoinedSites(['east', 'west'], { adminListen: '127.0.0.1:0', volumes: 1 });
    await using visit = await browser.open(sites.east.admin, sites.east.server.credentials, '/sites?action=protect');
    await visit.page.getByRole('checkbox', { name: 'west' }).waitFor();
    await sites.west.stop();
    await visit.page.getByRole('dialog').getByText('Site west does not answer').waitFor();
  });
});
