/** An operator loses one of three sites and brings it back, and types only what `status` prints. */
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { ReplicationChange } from '../../../src/contracts/admin/replication-service.ts';
import { followAdvice, remedyByHand, untilReported } from '../../support/advice.ts';
import { startJoinedSites, type TestSite } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { keysIn, TestEdge } from '../../support/test-edge.ts';
import { readCommands } from './operated-sites.ts';

type Name = 'east' | 'west' | 'north';
type Sites = Record<Name, TestSite>;
type Kind = Omit<ReplicationChange, 'bucket'> & { readonly home: Name };

const patiently = { timeout: 60_000, interval: 200 };
const everywhere = ['east', 'west', 'north'];

const buckets: Readonly<Record<string, Kind>> = {
  plain: { home: 'east', sites: everywhere },
  versioned: { home: 'east', sites: ['west'] },
  latest: { home: 'east', sites: everywhere, readsLatest: true },
  standby: { home: 'east', sites: ['west'], standby: 'west' },
  'far-standby': { home: 'east', sites: everywhere, standby: 'north' },
  'not-in-west': { home: 'east', sites: ['north'] },
  'west-waits': { home: 'west', sites: ['east'], standby: 'east' },
  'north-waits': { home: 'north', sites: ['east'], standby: 'east' },
  writers: { home: 'east', sites: everywhere, isMultiPrimary: true },
  'west-writers': { home: 'west', sites: everywhere, isMultiPrimary: true },
};

const put = (site: TestSite, Bucket: string, Key: string) => site.client().putObject({ Bucket, Key, Body: Key });

async function copyset(site: TestSite, line: string) {
  const { code, out, err } = await runWithText(line.split(' ').slice(1), { COPYSET_DIR: site.directory }, true);
  return { code, text: out + err };
}

/** Returns all commands that `status` offers for its problems and warnings about other sites. */
async function advice(site: TestSite): Promise<string[]> {
  const { issues } = await site.admin.status();
  const aboutSites = issues.filter(({ code }) => /^(site|replication|arbiter|target|edge)\./.test(code));
  return aboutSites.map(({ commands }) => commands.map(({ line, site: at }) => line + (at ? ` at ${at}` : '')).join());
}

async function rolesAt(site: TestSite) {
  const all = await site.admin.listReplication();
  return all.map(({ bucket, home, standby, writers }) => ({ bucket, home, standby, writers: writers?.toSorted() }));
}

async function createBuckets(sites: Sites): Promise<void> {
  for (const [Bucket, { home, ...change }] of Object.entries(buckets)) {
    const s3 = sites[home].client();
    await s3.createBucket({ Bucket });
    if (Bucket === 'versioned')
      await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
    await put(sites[home], Bucket, 'early');
    await sites[home].admin.replicateBucket({ bucket: Bucket, ...change });
  }
  const isSettled = async (site: TestSite) =>
    (await site.admin.listReplication()).every(
      ({ links, writers = everywhere, standby }) =>
        links.every(({ state }) => state === 'in-sync') &&
        writers.length === 3 &&
        (standby?.state ?? 'ready') === 'ready',
    );
  for (const site of [sites.east, sites.west, sites.north])
    await expect.poll(() => isSettled(site), patiently).toBe(true);
}

test('one command handles the outage of a site with ten buckets, and one its return', {
  timeout: 240_000,
}, async () => {
  await using sites = await startJoinedSites(['east', 'west', 'north']);
  const { east, west, north } = sites;
  const nas = await mkdtemp(join(tmpdir(), 'copyset-nas-'));
  onTestFinished(() => rm(nas, { recursive: true, force: true }));
  await createBuckets(sites);
  await east.admin.addTarget({ name: 'nas', bucket: 'plain', url: nas });
  await using edge = await TestEdge.start(east.admin, 'lyon', ['plain'], { upstream: undefined });
  const before = await Promise.all([east, west, north].map(rolesAt));
  const plan = () => copyset(west, 'copyset failover --from east --dry-run');
  await expect.poll(async () => (await plan()).text, patiently).toMatch(/Edge lyon.*\nTarget nas/);

  await Promise.all([west.stop(), north.stop()]);
  const tagged = { Bucket: 'plain', Key: 'unreplicated', Body: 'x', Metadata: { step: '13000' }, Tagging: 'run=7' };
  await east.client().putObject(tagged);
  await put(east, 'writers', 'merges');
  await east.stop();
  await Promise.all([west.start(), north.start()]);

  const failover = 'copyset failover --from east --force';
  await expect.poll(() => advice(west), patiently).toEqual([failover]);
  const refusal = await copyset(west, 'copyset failover --from east');
  expect(refusal).toEqual({ code: 3, text: expect.stringContaining(`\n  ${failover}\n`) });
  expect(refusal.text).toMatch(/Safe: everything that site east acknowledged before.*\n.*\n {2}Unknown: /);
  expect(refusal.text).toMatch(/key .* revoked just before the outage.*\n {2}A lock may be granted again early/);
  expect(await rolesAt(west)).toEqual(before[1]);
  expect(await copyset(west, failover)).toMatchObject({ code: 0 });
  expect((await copyset(north, failover)).text, 'the second run').not.toContain('has moved');
  for (const [bucket, { home, sites: others = [] }] of Object.entries(buckets))
    await expect
      .poll(() => put([home, ...others].includes('west') ? west : north, bucket, 'late'), patiently)
      .toBeDefined();
  await west.admin.inviteSite({ name: 'south' });
  await expect.poll(() => readFile(join(nas, 'late'), 'utf8'), patiently).toBe('late');
  await expect.poll(() => keysIn(edge.client(), 'plain'), patiently).toContain('late');
  await expect.poll(() => advice(west), patiently).toEqual(['copyset failback at east']);

  await east.start();
  await untilReported('replication.stopped', east.directory);
  await expect.poll(() => advice(east), patiently).toEqual(['copyset failback at east']);
  expect((await copyset(west, 'copyset failback')).text).toContain('Run this in the site that was down');
  expect(await copyset(east, 'copyset failback')).toEqual({
    code: 0,
    text: expect.stringContaining('Set aside: 1 write'),
  });
  await expect.poll(() => Promise.all([east, west, north].map(rolesAt)), patiently).toEqual(before);
  expect((await east.admin.listSites()).home).toBe('east');
  expect((await east.admin.listTargets()).map(({ name }) => name)).toEqual(['nas']);

  await expect.poll(() => advice(east), patiently).toEqual([expect.stringContaining('bucket create set-aside-')]);
  expect((await copyset(east, 'copyset unreplicated')).text).toContain('s3://plain/unreplicated');
  for (const flags of ['--copy-to s3://plain/set-aside/', '--discard --force'])
    expect(await copyset(east, `copyset unreplicated s3://plain ${flags}`)).toMatchObject({ code: 0 });
  const Key = 'set-aside/unreplicated';
  await expect.poll(() => keysIn(north.client(), 'plain'), patiently).toEqual(['early', 'late', Key]);
  expect((await north.client().headObject({ Bucket: 'plain', Key })).Metadata).toMatchObject(tagged.Metadata);
  await expect.poll(() => keysIn(north.client(), 'writers'), patiently).toEqual(['early', 'late', 'merges']);
  for (const site of [east, west, north]) await expect.poll(() => advice(site), patiently).toEqual([]);

  const runbook = [...(await readCommands('failover.md')).values()].flat().map(({ line }) => `copyset ${line}`);
  expect(runbook).toEqual(expect.arrayContaining([failover, 'copyset failback', 'copyset unreplicated']));
});

test('a site that was moved away from can leave everything where it is', async () => {
  await using sites = await startJoinedSites(['east', 'west']);
  const { east, west } = sites;
  await east.client().createBucket({ Bucket: 'runs' });
  await east.admin.replicateBucket({ bucket: 'runs', sites: ['west'], standby: 'west' });
  await expect.poll(async () => (await rolesAt(west))[0]?.standby?.state, patiently).toBe('ready');
  const moved = await copyset(west, 'copyset failover --from east');
  expect(moved).toEqual({ code: 0, text: expect.stringContaining('Site east becomes its standby, so writes fail') });
  await remedyByHand('site.failed_over', east.directory, () => copyset(east, 'copyset failback --stay'));
  expect(await rolesAt(east)).toMatchObject([{ home: 'west' }]);
  expect((await east.admin.listSites()).home).toBe('west');
});

test('a home is removed only by force, and serves no writes when it returns', async () => {
  await using sites = await startJoinedSites(['west', 'east']);
  const { east, west } = sites;
  await east.client().createBucket({ Bucket: 'runs' });
  await put(east, 'runs', 'early');
  await east.admin.replicateBucket({ bucket: 'runs', sites: ['west'] });
  await expect.poll(async () => (await west.admin.listReplication())[0]?.links[0]?.state, patiently).toBe('in-sync');
  expect((await copyset(east, 'copyset site leave')).text).toContain('Site east is the home of s3://runs');
  expect((await copyset(west, 'copyset site invite east --replace')).text).toContain('Site east answers');
  await east.stop();
  expect((await copyset(west, 'copyset site rm east')).text).toContain('Site east is the home of s3://runs');
  expect(await copyset(west, 'copyset site rm east --force')).toMatchObject({ code: 0 });
  await followAdvice('replication.home_unreachable', west.directory);
  await put(west, 'runs', 'commit');

  await east.start();
  await expect(put(east, 'runs', 'commit')).rejects.toThrow('read-only');
  expect(await keysIn(east.client(), 'runs')).toEqual(['early']);
  expect((await fetch(`${(await east.admin.status()).metrics}/readyz`)).status).toBe(503);
  await followAdvice('site.removed', east.directory);
  await expect(put(east, 'runs', 'commit')).rejects.toThrow('read-only');
  await followAdvice('replication.dropped', east.directory);
  await put(east, 'runs', 'separate');
});

test('a rebuilt site gets back a multi-primary bucket, and cannot bring its own bucket of that name', async () => {
  await using sites = await startJoinedSites(['east', 'west']);
  const { east, west } = sites;
  await east.client().createBucket({ Bucket: 'runs' });
  await put(east, 'runs', 'early');
  await east.admin.replicateBucket({ bucket: 'runs', sites: ['west'], isMultiPrimary: true });
  await expect.poll(async () => (await rolesAt(west))[0]?.writers, patiently).toHaveLength(2);
  await east.stop();
  expect(await copyset(west, 'copyset failover --from east --force')).toMatchObject({ code: 0 });
  expect((await copyset(west, 'copyset failback')).text).toContain('Site east may have taken over');

  await east.erase();
  await east.start();
  await east.client().createBucket({ Bucket: 'runs' });
  await expect(west.admit(east, { replace: true })).rejects.toThrow('Both would accept writes');
  await east.client().deleteBucket({ Bucket: 'runs' });
  await west.admit(east, { replace: true });
  expect(await copyset(east, 'copyset failback')).toEqual({
    code: 3,
    text: expect.stringContaining('failback --force'),
  });
  expect(await copyset(east, 'copyset failback --force')).toMatchObject({ code: 0 });
  expect(await rolesAt(east)).toMatchObject([{ home: 'east', writers: ['east', 'west'] }]);
  expect(await keysIn(east.client(), 'runs')).toEqual(['early']);
});
