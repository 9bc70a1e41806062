/** The commands for an outage, when they are run too early, or while something else is wrong, too. */
import { mkdir } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { followAdvice } from '../../support/advice.ts';
import { startJoinedSites, type TestSite } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { keysIn } from '../../support/test-edge.ts';

const patiently = { timeout: 30_000, interval: 250 };

const put = (site: TestSite, Bucket: string, Key: string) => site.client().putObject({ Bucket, Key, Body: Key });

async function copyset(site: TestSite, line: string) {
  const { code, out, err } = await runWithText(line.split(' '), { COPYSET_DIR: site.directory }, true);
  return { code, out, text: out + err };
}

async function replicate(home: TestSite, bucket: string, replica: TestSite): Promise<void> {
  await home.client().createBucket({ Bucket: bucket });
  await home.admin.replicateBucket({ bucket, sites: [replica.name] });
  const links = async () => (await replica.admin.listReplication()).find((each) => each.bucket === bucket)?.links;
  await expect.poll(links, patiently).toMatchObject([{ state: 'in-sync' }]);
}

async function untilStatusSays(site: TestSite, text: string): Promise<void> {
  await expect.poll(async () => JSON.stringify((await site.admin.status()).issues), patiently).toContain(text);
}

test('a silent home is replaced only by force, and so is its last replica separated', async () => {
  await using sites = await startJoinedSites(['west', 'east']);
  const { east, west } = sites;
  await replicate(east, 'runs', west);
  await east.stop();
  expect.soft((await copyset(west, 'site invite east --replace')).text).toContain('Site east is the home of s3://runs');
  await east.erase();
  await east.start();
  await west.admit(east, { replace: true, force: true });
  await untilStatusSays(west, 'failover --from east');
  expect((await copyset(west, 'bucket replicate runs --stop')).text).toContain('add --force');
});

test('a failback gives no all-clear for a bucket that a silent site may have taken over', async () => {
  await using sites = await startJoinedSites(['east', 'west', 'north']);
  const { east, west, north } = sites;
  await Promise.all([replicate(east, 'runs', west), replicate(east, 'far', north)]);
  await east.stop();
  expect.soft((await copyset(west, 'failover --from east --force')).text).toContain('to site north or west');
  await north.stop();
  await east.start();
  await untilStatusSays(east, 'copyset failback');
  const { code, text } = await copyset(east, 'failback');
  expect(text).toContain('s3://runs: has moved');
  expect(text).toContain('s3://far: FAILED: Site north may have taken over');
  expect(code).toBe(3);
});

test('one failback rejoins a restored home with a write of its own, and a restore warns of its backup', async () => {
  await using sites = await startJoinedSites(['east', 'west']);
  const { east, west } = sites;
  const [url, keyFile] = [`${east.directory}-backups`, `${east.directory}.key`];
  await mkdir(url);
  await copyset(east, `backup create-key ${keyFile}`);
  await replicate(east, 'runs', west);
  await east.stop();
  const restore = await east.backUp();
  await east.start();
  await put(east, 'runs', 'forgotten');
  await expect.poll(() => keysIn(west.client(), 'runs'), patiently).toEqual(['forgotten']);
  await Promise.all([east.stop(), west.stop()]);
  await restore();
  const retention = { backupKeepAllMs: 0, backupKeepDaily: 0, backupKeepWeekly: 0 };
  await east.start({ backupUrl: url, backupKeyFile: keyFile, backupSchedule: 'off', ...retention });
  await put(east, 'runs', 'alone');
  await copyset(east, 'backup create');
  await west.start();
  await untilStatusSays(west, 'has lost data');

  expect.soft((await copyset(east, 'backup create')).text).toContain('may lack objects of runs');
  expect.soft((await copyset(east, 'backup prune')).text).toContain('Removed 0 snapshots');
  const trial = await copyset(east, `backup restore ${url} s3://runs --into trial --backup-key-file ${keyFile}`);
  expect.soft(trial.text).toContain('Objects may be missing from bucket trial');

  const { steps } = JSON.parse((await copyset(east, 'failback --stay --dry-run --json')).out);
  expect.soft(steps).toContainEqual(expect.objectContaining({ kind: 'forced' }));
  const result = await copyset(east, 'failback --force');
  expect.soft(result.text).not.toContain('Known to be missing: nothing');
  expect(result).toMatchObject({ code: 0, text: expect.stringContaining('Set aside: 1 write') });
  expect(await keysIn(east.client(), 'runs')).toEqual(['forgotten']);
  await followAdvice('backup.partial_replica', east.directory);
});

test('status allows for a bucket that its home has deleted, and a refused failover moves no other bucket', async () => {
  await using sites = await startJoinedSites(['east', 'west']);
  const { east, west } = sites;
  await Promise.all([replicate(east, 'runs', west), replicate(east, 'old', west)]);
  await west.stop();
  await copyset(east, 'bucket replicate old --stop --force');
  await east.client().deleteBucket({ Bucket: 'old' });
  await west.start();
  await untilStatusSays(west, 'replication.stopped');
  expect.soft((await copyset(west, 'status')).text).toMatch(/on\s+purpose/);
  expect(await copyset(west, 'failover runs old')).toMatchObject({ code: 3 });
  expect(await west.admin.listReplication()).toMatchObject([{ home: 'east' }, { home: 'east' }]);
});

test('a failback fails for a bucket whose name a rebuilt site has used again', async () => {
  await using sites = await startJoinedSites(['west', 'east']);
  const { east, west } = sites;
  await replicate(east, 'runs', west);
  await east.stop();
  await east.erase();
  await east.start();
  await west.admit(east, { replace: true, force: true });
  await east.client().createBucket({ Bucket: 'runs' });
  const failure = { code: 3, text: expect.stringContaining('FAILED: Site east has a separate bucket runs') };
  expect(await copyset(east, 'failback --force --stay')).toMatchObject(failure);
  expect(await copyset(east, 'failback')).toMatchObject(failure);
  await expect.poll(async () => (await west.admin.status()).problems.join()).toContain('another bucket named runs');
  await east.client().deleteBucket({ Bucket: 'runs' });
  expect(await copyset(east, 'failback')).toMatchObject({ code: 0 });
  expect(await east.admin.listReplication()).toMatchObject([{ home: 'east' }]);
});
