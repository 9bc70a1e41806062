import { describe, expect, test } from 'vitest';
import { ManagedSite } from '../../store/managed-etcd/managed-site.ts';
import { skipWithoutEtcd } from '../../store/managed-etcd/needs-etcd.ts';
import { put, startNodes } from '../../store/managed-etcd/recovery.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';

skipWithoutEtcd();

describe.skipIf(noBrowser)(`the console after a recovery${needsBrowser}`, () => {
  const browser = useBrowser();

  test('counts four missing nodes, and shows them as one problem', { timeout: 400_000 }, async () => {
    await using site = await ManagedSite.create();
    await startNodes(site, 'a', 'b', 'c', 'd', 'e');
    const a = site.machine('a');
    for (const key of ['one', 'two', 'three', 'four', 'five']) await put(a, key);
    await Promise.all(site.machines.slice(1).map((machine) => machine.stop('SIGKILL')));
    await a.json('catalog', 'replace-etcd', '--lost', 'b,c,d,e', '--yes');

    await using visit = await browser.open(a, site.rootKey, '/storage');
    await visit.page.getByText('1 of 5').waitFor();
    await visit.section('Node e').getByText('missing since the catalog was recovered').waitFor();
    await visit.review('recovery-storage');
    await visit.page.goto('/');
    const offline = visit.section('Needs attention').getByText(/offline/i);
    await offline.first().waitFor();
    await visit.review('recovery-overview');
    expect(await offline.allInnerTexts()).toEqual([expect.stringMatching(/^Nodes b, c, d and e .*node invite/)]);
  });
});
