import { describe, expect, test } from 'vitest';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { runHere } from '../../support/run-command.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';

describe.skipIf(noBrowser)(`checkpoints in the console${needsBrowser}`, () => {
  const browser = useBrowser();

  test('shows their state and where they are safe, also while a site is down, and removes a rule', async () => {
    await using sites = await startJoinedSites(['east', 'west'], { adminListen: '127.0.0.1:0' });
    const { east, west } = sites;
    const copyset = async (line: string) =>
      expect(await runHere(...line.split(' '), '--dir', east.directory)).toMatchObject({ code: 0 });
    const s3 = east.client();
    const save = async (step: number, names = ['shard', '.metadata']) => {
      for (const name of names) {
        await s3.putObject({ Bucket: 'runs', Key: `team-a/step-${step}/${name}`, Body: 'weights' });
        // Files with equal times have no order.
        await expect.poll(Date.now, { interval: 1 }).toBeGreaterThan(Date.now());
      }
    };
    await s3.createBucket({ Bucket: 'runs' });
    await copyset('checkpoint rule s3://runs/*/step-{step}/ --last-file .metadata --keep 1 --yes');
    await east.admin.replicateBucket({ bucket: 'runs', sites: ['west'] });
    await save(800);
    await save(900);
    await copyset('wait s3://runs/team-a/step-900/');
    await west.stop();
    await save(1000);
    await save(1100, ['shard']);

    await using visit = await browser.open(east.admin, east.server.credentials, '/objects/runs');
    const runs = visit.page.getByRole('table', { name: 'Runs' });
    await runs.getByRole('row', { name: 'team-a/ 1,000 east not confirmed by west 4' }).waitFor();
    await runs.getByRole('link').click();
    const rows = visit.page.getByRole('table', { name: 'Checkpoints' }).locator('tbody tr');
    await rows.first().waitFor();
    expect(await rows.allTextContents()).toEqual([
      expect.stringMatching(/^step-1100incomplete.*–kept/),
      expect.stringMatching(/^step-1000completeeastnot confirmed by westkept/),
      expect.stringMatching(/^step-900completeeast, westkept.*too few sites/),
      expect.stringMatching(/^step-800completeeast, westwill be deleted/),
    ]);
    await visit.review('checkpoints');

    const path = '/objects/runs?prefix=team-a/';
    const Statement = [{ Effect: 'Allow', Action: 's3:ListBucket', Resource: 'arn:aws:s3:::runs' }];
    const policy = JSON.stringify({ Version: '2012-10-17', Statement });
    await using tenant = await browser.open(east.admin, await east.admin.createKey({ name: 'lister', policy }), path);
    await tenant.page.getByRole('row', { name: 'step-900 complete east, west' }).waitFor();

    await visit.page.goto('/buckets/runs/settings');
    await visit.page.getByRole('button', { name: 'Remove the rule for */step-{step}/' }).click();
    await visit.confirm('Remove', 'runs');
    await visit.section('Checkpoints').getByText('No rules').waitFor();

    // The replica has not heard that the rule is gone.
    await east.stop();
    await west.start();
    await using replica = await browser.open(west.admin, west.server.credentials, path);
    await replica.page.getByText('home did not answer in time').waitFor();
    await replica.page.getByRole('row', { name: 'step-900 complete' }).waitFor();
  });
});
