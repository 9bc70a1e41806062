import { describe, expect, test } from 'vitest';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';
import { acceptLosses, expectLimits, shownCommand, textOf } from './pages.ts';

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
  });
});
