/** Sessions and links of the console while the catalog does not answer. */
import { expect, test } from 'vitest';
import type { Session } from '../../../src/contracts/admin/console-contract.ts';
import { machinesOf, type SiteNode, startSite } from '../../support/machine-sites.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';
import { HttpBrowser } from './http-browser.ts';

const browserAt = ({ machine }: SiteNode, cookie?: string) =>
  Object.assign(new HttpBrowser(`http://${machine.address}:9001`, { 'x-forwarded-proto': 'https' }), { cookie });
const isSignedIn = async (node: SiteNode, cookie: string | undefined) =>
  (await browserAt(node, cookie).json<Session>('/session')).isSignedIn;

test('no cookie or link is accepted on a guess, and the root secret still signs in', async () => {
  await using network = new VirtualNetwork();
  const options = { 'admin-listen': '0.0.0.0:9001', 'trusted-proxies': ['0.0.0.0/0'] };
  const site = await startSite(network, { name: 'a', catalog: 'etcd', nodes: 3, options });
  const [one, two] = site.nodes as [SiteNode, SiteNode];
  const signIn = async (node: SiteNode) => {
    const browser = browserAt(node);
    expect((await browser.signIn(node.target)).status).toBe(200);
    return browser;
  };
  const signOut = async (node: SiteNode, cookie: string | undefined) =>
    (await browserAt(node, cookie).send('/session', { method: 'DELETE' })).status;
  const [{ cookie: early }, { cookie: late }] = [await signIn(one), await signIn(one)];
  expect(await signOut(two, early)).toBe(200);
  const link = (await one.admin.createConsoleLink({})).url.replace(/.*#link=/, '');
  expect((await browserAt(two).post('/session', { link })).status).toBe(200);

  await network.cut(machinesOf(site), [{ name: 'a-catalog' }]);
  expect(await isSignedIn(one, early)).toBe(false);
  expect((await browserAt(one).post('/session', { link })).status).toBe(503);
  expect(await signOut(two, late)).toBe(503);
  expect([await isSignedIn(one, late), await isSignedIn(two, late)]).toEqual([false, false]);

  const { cookie: rescue } = await signIn(one);
  expect([await isSignedIn(one, rescue), await isSignedIn(two, rescue)]).toEqual([true, false]);
  expect([await signOut(one, rescue), await isSignedIn(one, rescue)]).toEqual([503, false]);

  await network.heal();
  const { cookie: fresh } = await signIn(two);
  await expect.poll(() => isSignedIn(one, fresh), { timeout: 60_000, interval: 1_000 }).toBe(true);
  await expect.poll(() => isSignedIn(one, late), { timeout: 10_000 }).toBe(false);
  await expect.poll(() => isSignedIn(two, rescue), { timeout: 10_000 }).toBe(false);
});
