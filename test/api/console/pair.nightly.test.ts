import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { startEtcd, whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { patiently } from '../../features/sites/protected-pair.ts';
import { startJoinedSites, TestSite } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';
import { noBrowser, useBrowser } from './browser.ts';
import { choose, shownCommand } from './pages.ts';

const missing = whyNoEtcd() ?? (noBrowser ? 'Chromium is not in PATH' : undefined);
const settings = { adminListen: '127.0.0.1:0', volumes: 1 };

async function startArbiter(): Promise<string> {
  const etcd = await startEtcd();
  onTestFinished(() => etcd.stop());
  return `etcd://${etcd.endpoint}`;
}

async function createMasterKey(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-console-pair-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  await runCommand(['encryption', 'create-master-key', join(folder, 'master-key')]);
  return join(folder, 'master-key');
}

describe.skipIf(missing)(`a pair on the page Sites${missing ? `, skipped: ${missing}` : ''}`, () => {
  const browser = useBrowser();

  test('protects a pair, shows the active site before and after a failover, and ends the pair', async () => {
    const shared = { arbiter: await startArbiter(), masterKeyFile: await createMasterKey() };
    await using sites = await startJoinedSites(['east', 'west'], { ...settings, ...shared });
    const { east, west } = sites;
    await east.client().createBucket({ Bucket: 'runs' });
    {
      await using visit = await browser.open(east.admin, east.server.credentials, '/sites');
      await visit.page.getByRole('button', { name: 'Protect a pair' }).click();
      expect(await shownCommand(visit)).toBe('copyset site protect east west');
      await visit.review('pair-protect');
      await visit.confirm('Protect');
      await visit.page.getByRole('img', { name: 'The active site is east' }).waitFor();
      expect(await visit.page.getByRole('button', { name: 'Protect a pair' }).count()).toBe(0);
    }
    await expect.poll(async () => (await west.admin.listReplication())[0]?.standby?.state, patiently).toBe('ready');
    await using visit = await browser.open(west.admin, west.server.credentials, '/sites');
    const activeRow = visit
      .section('Group')
      .getByRole('row')
      .filter({ has: visit.page.getByText('active', { exact: true }) });
    await activeRow.getByText('paired with west').waitFor();
    await visit.review('pair-active');

    await east.stop();
    await activeRow.getByText('paired with east').waitFor();
    await visit.page.getByRole('img', { name: 'The active site is west' }).waitFor();
    await visit.review('pair-failed-over');

    await east.start();
    await choose(visit, 'site west', 'End the protected pair');
    await visit.page.getByRole('button', { name: 'End the pair' }).click();
    await visit.page.getByLabel('I accept this').check();
    expect(await shownCommand(visit)).toBe('copyset site protect west east --stop --force');
    await visit.confirm('End the pair');
    await visit.page.getByRole('button', { name: 'Protect a pair' }).waitFor();
    expect(await activeRow.count()).toBe(0);
  });

  test('asks which two of three sites, and says that a pair needs an arbiter', async () => {
    await using sites = await startJoinedSites(['east', 'west', 'north'], settings);
    const { east } = sites;
    await using visit = await browser.open(east.admin, east.server.credentials, '/sites?action=protect');
    const { page } = visit;
    const submit = page.getByRole('button', { name: 'Protect', exact: true });
    await page.getByRole('checkbox', { name: 'east' }).check();
    expect(await submit.isDisabled()).toBe(true);
    await page.getByRole('checkbox', { name: 'north' }).check();
    expect(await shownCommand(visit)).toBe('copyset site protect east north');
    await submit.click();
    await page.getByRole('alert').getByText('Automatic failover needs an arbiter').waitFor();
    await visit.review('pair-no-arbiter');
    expect((await east.admin.listSites({})).activeSite).toBeUndefined();
  });

  test('names the master key that the other site lacks', async () => {
    const arbiter = await startArbiter();
    const start = async (name: string) =>
      await TestSite.start(name, { ...settings, arbiter, masterKeyFile: await createMasterKey() });
    await using east = await start('east');
    await using west = await start('west');
    await east.admit(west);
    await using visit = await browser.open(east.admin, east.server.credentials, '/sites?action=protect');
    await visit.confirm('Protect');
    await visit.page.getByRole('dialog', { name: 'with problems' }).getByText('Site west lacks master key').waitFor();
    await visit.review('pair-keys');
  });
});
