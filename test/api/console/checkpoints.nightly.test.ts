import { describe, expect, test } from 'vitest';
import { startJoinedSites, type TestSite } from '../../support/joined-sites.ts';
import { runHere } from '../../support/run-command.ts';
import { needsBrowser, noBrowser, useBrowser, type Visit } from './browser.ts';

async function trainerAt(site: TestSite) {
  const s3 = site.client();
  const copyset = async (line: string) =>
    expect(await runHere(...line.split(' '), '--dir', site.directory)).toMatchObject({ code: 0 });
  const put = (Key: string, Body = 'weights') => s3.putObject({ Bucket: 'runs', Key, Body });
  const save = async (run: string, ...steps: number[]) => {
    for (const step of steps) {
      for (const name of ['a', 'b']) await put(`${run}/step-${step}/${name}`);
      await copyset(`checkpoint commit s3://runs/${run}/step-${step}/ --step ${step}`);
    }
  };
  await s3.createBucket({ Bucket: 'runs' });
  return { s3, copyset, put, save };
}

function rowsOf({ page }: Visit, table: string) {
  return page.getByRole('table', { name: table }).locator('tbody tr:not([aria-hidden])');
}

describe.skipIf(noBrowser)(`checkpoints in the console${needsBrowser}`, () => {
  const browser = useBrowser();

  test('says from which step each run resumes or why it cannot, without a rule, and lists each step once', async () => {
    await using sites = await startJoinedSites(['east'], { adminListen: '127.0.0.1:0' });
    const { east } = sites;
    const { put, save } = await trainerAt(east);
    for (const run of ['broken', 'killed', 'sound']) await save(run, 100, 200);
    for (const key of ['broken/step-100/a', 'broken/step-200/a', 'killed/step-200/b']) await put(key, 'cut');
    for (const key of ['sound/step-300/a', 'sound/notes.txt', 'data/train/0']) await put(key);

    await using visit = await browser.open(east.admin, east.server.credentials, '/objects/runs');
    const { page } = visit;
    const section = visit.section('Checkpoints');
    await expect
      .poll(() => rowsOf(visit, 'Runs').allTextContents(), { timeout: 30_000 })
      .toEqual([
        expect.stringMatching(/^sound\/step 200this site228 B14 B/),
        expect.stringMatching(/^killed\/step 100has warnings/),
        expect.stringMatching(/^broken\/cannot resume/),
      ]);
    await visit.review('checkpoint-runs');

    await section.getByRole('link', { name: 'sound/' }).click();
    await section.getByText('A job would resume from step 200.').waitFor();
    await section.getByText('Not committed: 14 B in 2 files').waitFor();
    const names = () => rowsOf(visit, 'Objects').getByRole('link').allTextContents();
    await expect.poll(names).toEqual(['.copyset/', 'step-300/', 'notes.txt']);
    await visit.review('checkpoints-sound');
    await page.getByLabel('Search by prefix').fill('step-1');
    await expect.poll(names).toEqual(['step-100/']);

    await page.goto('/objects/runs?prefix=killed/');
    const notice = (tone: string) => section.locator(`.notice[data-tone=${tone}]`);
    expect(await notice('warn').textContent()).toMatch(/^A job would resume from step 100\..*step-200/);
    await visit.review('checkpoints-killed');

    await page.goto('/objects/runs?prefix=broken/');
    expect(await notice('bad').textContent()).toMatch(/^No job can resume\..*step-200/);
    expect(await section.locator('[data-tone=good]').count()).toBe(0);
    await visit.review('checkpoints-broken');

    // The list of objects is loaded again and again, but an ordinary folder is searched for runs at most once.
    await page.clock.install();
    for (const [folder, searches] of Object.entries({ 'data/': 1, 'data/train/': 0 })) {
      const asked: string[] = [];
      await page.goto('about:blank');
      page.on('request', (request) => asked.push(decodeURIComponent(request.url())));
      await page.goto(`/objects/runs?prefix=${folder}`);
      const count = (text: string) => asked.filter((url) => url.includes(text)).length;
      await rowsOf(visit, 'Objects').first().waitFor();
      // A longer jump would reach the time limits of the requests that are on their way.
      const listsLater = () => page.clock.fastForward(6000).then(() => count('list-type'));
      await expect.poll(listsLater, { timeout: 30_000 }).toBeGreaterThan(4);
      expect([count('copyset-checkpoints'), await section.count()]).toEqual([searches, 0]);
    }
  });

  test('shows the data and the notes as text, and a fork that is gone', async () => {
    await using sites = await startJoinedSites(['east'], { adminListen: '127.0.0.1:0' });
    const { east } = sites;
    const { copyset, save } = await trainerAt(east);
    await save('a', 1);
    for (const [step, fork] of [
      [2, 'train-v2'],
      [3, 'train-v3'],
    ] as const) {
      await copyset(`bucket fork s3://runs/a/step-1/ ${fork} --read-only`);
      await save('a', step);
      const notes = '--note loss=1.93 --note why=<b>bold</b>';
      await copyset(`checkpoint commit s3://runs/a/step-${step}/ --step ${step} --data s3://${fork} ${notes}`);
    }
    await copyset('bucket rm train-v2 --yes --force');

    await using visit = await browser.open(east.admin, east.server.credentials, '/objects/runs?prefix=a/');
    const rows = rowsOf(visit, 'Checkpoints');
    await rows.first().waitFor();
    expect(await rows.allTextContents()).toEqual([
      expect.stringContaining('s3://train-v3 loss=1.93why=<b>bold</b>'),
      expect.stringContaining('s3://train-v2 missing'),
      expect.not.stringContaining('s3://'),
    ]);
    await visit.review('checkpoint-data');
    expect(await rows.getByRole('link', { name: 's3://' }).allTextContents()).toEqual(['s3://train-v3']);
    await rows.getByRole('link', { name: 's3://train-v3' }).click();
    await rowsOf(visit, 'Objects').getByRole('link', { name: 'a/' }).waitFor();
  });

  test('shows where they are safe, also while a site is down, keeps one, and removes a rule', async () => {
    await using sites = await startJoinedSites(['east', 'west'], { adminListen: '127.0.0.1:0' });
    const { east, west } = sites;
    const { s3, copyset, put, save } = await trainerAt(east);
    await copyset('checkpoint rule s3://runs/*/ --keep 2 --yes');
    await east.admin.replicateBucket({ bucket: 'runs', sites: ['west'] });
    await put('forgetful/step-1/a');
    await save('team-a', 700, 800, 900);
    await copyset('wait s3://runs/team-a/step-900/');
    await west.stop();
    await save('team-a', 1000);

    await using visit = await browser.open(east.admin, east.server.credentials, '/objects/runs');
    const runs = visit.page.getByRole('table', { name: 'Runs' });
    await runs.getByRole('row', { name: 'team-a/ step 1,000 east not confirmed by west 4' }).waitFor();
    await runs.getByRole('row', { name: 'forgetful/ cannot resume nothing is committed' }).waitFor();
    await runs.getByRole('link', { name: 'team-a/' }).click();
    const rows = rowsOf(visit, 'Checkpoints');
    await rows.first().waitFor();
    expect(await rows.allTextContents()).toEqual([
      expect.stringMatching(/^step-1000step 1,000intacteastnot confirmed by westkept/),
      expect.stringMatching(/^step-900step 900intacteast, westkept/),
      expect.stringMatching(/^step-800step 800intacteast, westkept.*too few sites/),
      expect.stringMatching(/^step-700step 700intacteast, westwill be deleted/),
    ]);

    const oldest = rows.last();
    await oldest.getByRole('button', { name: 'Keep' }).click();
    await visit.review('checkpoint-keep');
    await visit.confirm('Keep');
    await oldest.getByText('always kept').waitFor();
    await visit.review('checkpoints');
    const files = ['a', 'b'].map((name) => ({ Bucket: 'runs', Key: `team-a/step-700/${name}` }));
    const own = { Key: 'owner', Value: 'ann' };
    const TagSet = [own, { Key: 'copyset-keep', Value: 'paper' }];
    for (const file of files) await s3.putObjectTagging({ ...file, Tagging: { TagSet } });
    await oldest.getByRole('button', { name: 'Stop keeping' }).click();
    await visit.confirm('Stop keeping', 'step-700');
    await oldest.getByText('will be deleted').waitFor();
    for (const file of files) expect((await s3.getObjectTagging(file)).TagSet).toEqual([own]);

    const path = '/objects/runs?prefix=team-a/';
    const Statement = [{ Effect: 'Allow', Action: 's3:ListBucket', Resource: 'arn:aws:s3:::runs' }];
    const policy = JSON.stringify({ Version: '2012-10-17', Statement });
    await using tenant = await browser.open(east.admin, await east.admin.createKey({ name: 'lister', policy }), path);
    await tenant.page.getByRole('row', { name: 'step-900 step 900 intact east, west' }).waitFor();
    expect(await tenant.page.getByRole('button', { name: 'Keep' }).count()).toBe(0);

    await visit.page.goto('/buckets/runs/settings');
    await visit.page.getByRole('button', { name: 'Remove the rule for */' }).click();
    await visit.review('checkpoint-rule');
    await visit.confirm('Remove', 'runs');
    await visit.section('Checkpoints').getByText('No rules').waitFor();

    await east.stop();
    await west.start();
    await using replica = await browser.open(west.admin, west.server.credentials, path);
    await replica.page.getByText('home did not answer in time').waitFor();
    await replica.page.getByText('A job would resume from step 900.').waitFor();
  });
});
