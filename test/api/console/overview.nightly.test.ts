/** The Overview in Chromium, while the store is healthy and while its parts fail. */
import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.ts';
import { KiB } from '../../../src/base/units.ts';
import { freePorts } from '../../../tools/engines/child.ts';
import { startDevSite } from '../../support/dev-site.ts';
import { startJoinedSites, TestSite } from '../../support/joined-sites.ts';
import { copiesOn, flipByte } from '../../support/segment-frames.ts';
import { TcpProxy } from '../../support/tcp-proxy.ts';
import { needsBrowser, noBrowser, useBrowser, type Visit } from './browser.ts';

const browser = useBrowser();

const safetyOf = ({ page }: Visit) => page.getByRole('status', { name: 'Safety' });
const says = (visit: Visit, text: string | RegExp, timeout = 60_000) =>
  safetyOf(visit).filter({ hasText: text }).waitFor({ timeout });

/** The Overview promises to report a failure within this time. */
const promisedMs = 10_000;

const policyOf = (...Statement: readonly object[]) => JSON.stringify({ Version: '2012-10-17', Statement });

describe.skipIf(noBrowser)(`the Overview${needsBrowser}`, () => {
  test('leads to the first object, repairs damaged copies, and withdraws "safe" when the server is gone', async () => {
    await using site = await TestSite.start('a', { volumes: 3, replicas: 3 });
    await using visit = await browser.open(site.admin, site.server.credentials);
    const { page } = visit;
    await says(visit, 'Your data is intact: every block has 3 copies');
    await visit.section('Store your first object').getByText(site.server.endpoint).first().waitFor();
    const loaded = await page.evaluate<number>(
      'performance.getEntries().reduce((sum, { transferSize = 0 }) => sum + transferSize, 0)',
    );
    console.log(`The first page loads ${Math.round(loaded / KiB)} KiB.`);
    expect(loaded).toBeGreaterThan(50 * KiB);
    expect(loaded).toBeLessThan(300 * KiB);
    await visit.review('overview-empty');

    const object = { Bucket: 'models', Key: 'weights' };
    const body = seededRandom(1).bytes(300_000);
    await site.client().createBucket(object);
    await site.client().putObject({ ...object, Body: body });
    await visit.section('Store your first object').waitFor({ state: 'detached' });

    // Only the repair of the first two copies lets the object survive the damage of the third.
    const paths = (await site.admin.status()).volumes.map(({ path }) => path);
    const damage = async (path: string) => {
      for (const copy of (await copiesOn(path)).values()) await flipByte(copy, 70_000);
    };
    for (const path of paths.slice(0, 2)) await damage(path);
    await page.getByRole('button', { name: 'Verify all copies' }).click();
    await page.getByRole('dialog').getByText('copyset scrub').waitFor();
    await visit.review('overview-scrub');
    await visit.confirm('Start');
    await visit.section('Jobs').getByText('Scrub done').waitFor();
    await damage(paths[2] as string);
    const read = await (await site.client().getObject(object)).Body?.transformToByteArray();
    expect(Buffer.compare(read as Uint8Array, body)).toBe(0);

    await site.stop();
    await says(visit, 'The state of your data is unknown', promisedMs);
    await visit.review('overview-unreachable');
  });

  test('counts the copy in another site', async () => {
    await using sites = await startJoinedSites(['east', 'west'], { adminListen: '127.0.0.1:0' });
    const { east, west } = sites;
    await east.admin.createBucket({ bucket: 'runs' });
    await east.admin.replicateBucket({ bucket: 'runs', sites: ['west'] });
    await using visit = await browser.open(west.admin, west.server.credentials);
    await says(visit, 'east has a copy of every bucket');
    await visit.section('Other sites').getByText('In sync').waitFor();
    if (process.env.CONSOLE_SCREENSHOTS) await visit.review('overview-replicated');
  });

  test('shows a read-only key no button, and a key for one prefix nothing about the store', async () => {
    await using site = await TestSite.start('a');
    await site.admin.createBucket({ bucket: 'models' });
    const allow = (Action: string, Resource: string) => policyOf({ Effect: 'Allow', Action, Resource });
    const reader = await site.admin.createKey({ name: 'reader', policy: allow('admin:ReadOnly', '*') });
    await using reading = await browser.open(site.admin, reader);
    await says(reading, 'not safe from a disk failure');
    await reading.section('Traffic').waitFor();
    expect(await reading.page.getByRole('main').getByRole('button').count()).toBe(0);

    const narrow = await site.admin.createKey({ name: 'team', policy: allow('s3:*', 'arn:aws:s3:::models/team/*') });
    await using limited = await browser.open(site.admin, narrow);
    await limited.page.waitForURL('**/objects');
    expect(await limited.page.getByRole('navigation', { name: 'Pages' }).getByRole('link').allTextContents()).toEqual([
      'Objects',
      'Models',
    ]);
    expect(site.log.filter((line) => line.includes('"refused"') && line.includes('admin:'))).toEqual([]);
  });

  test('reports a killed node within ten seconds', async () => {
    await using site = await startDevSite();
    const [first, , last] = site.nodes;
    await first.s3.createBucket('models');
    await first.s3.put('models', 'weights', seededRandom(2).bytes(300_000));
    await using visit = await browser.open(first.admin, site.ready);
    await says(visit, 'Your data is intact: every block');

    const killedAtMs = Date.now();
    await Promise.all([last.kill(), says(visit, `node ${last.name} is offline`, promisedMs)]);
    console.log(`The Overview reported the node after ${Date.now() - killedAtMs} ms.`);
    await visit.section('Needs attention').getByText(last.name).first().waitFor();
    await visit.section('This site').getByText('2 of 3 nodes up').waitFor();
    await visit.review('overview-node-down');
  });

  test('reports a link that drops all packets within ten seconds, at both ends', async () => {
    await using stack = new AsyncDisposableStack();
    const start = async (name: string) => {
      const [port = 0] = await freePorts(1);
      const proxy = stack.adopt(await TcpProxy.start(port), (each) => each.close());
      const addresses = { siteListen: `127.0.0.1:${port}`, siteAddress: `127.0.0.1:${proxy.address.port}` };
      return { proxy, site: stack.use(await TestSite.start(name, { volumes: 3, replicas: 3, ...addresses })) };
    };
    const ends = [await start('frankfurt'), await start('oregon')] as const;
    const [{ site: home }, { site: replica }] = ends;
    await home.admit(replica);
    await home.admin.createBucket({ bucket: 'models' });
    await home.admin.replicateBucket({ bucket: 'models', sites: ['oregon'] });
    const visits: Visit[] = [];
    for (const { site } of ends) visits.push(stack.use(await browser.open(site.admin, home.server.credentials)));
    for (const visit of visits) await visit.section('Other sites').getByText('In sync').waitFor();

    const cutAtMs = Date.now();
    for (const { proxy } of ends) proxy.blackhole();
    await Promise.all(visits.map((visit) => says(visit, 'not fully protected', promisedMs)));
    console.log(`The Overview reported the link after ${Date.now() - cutAtMs} ms.`);
    await visits[0]?.section('Needs attention').getByText('oregon').first().waitFor();
    await visits[0]?.review('overview-link-cut');
  });
});
