/** Runs the commands of failover.md and site-down.md, and HAProxy as the third page has it. */
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PutObjectCommand } from '@aws-sdk/client-s3';
import { describe, expect, onTestFinished, test } from 'vitest';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import { startEtcd, whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { RunningProxy, tlsClient } from '../../project/deploy/proxy.ts';
import { OperatedSites, patiently, readCommands } from './operated-sites.ts';

const missing = whyNoEtcd() ?? installIfPossible('haproxy', 'haproxy');
const runbook = await readCommands('site-down.md');
const guide = await readCommands('failover.md');
const afterRestore = 'A home that was restored from an old copy';

async function startHaproxy(sites: OperatedSites): Promise<RunningProxy> {
  const page = await readFile(new URL('../../../docs/operating/clients-and-failover.md', import.meta.url), 'utf8');
  const folder = await mkdtemp(join(tmpdir(), 'copyset-haproxy-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const backend = /```haproxy\n([^`]+)```/.exec(page)?.[1] ?? '';
  return RunningProxy.start('haproxy', {
    folder,
    backend,
    servers: [sites.addresses('east'), sites.addresses('west')],
  });
}

describe.skipIf(missing)(`the pages about failover${missing ? `, skipped: ${missing}` : ''}`, () => {
  test('clients behind HAProxy follow an automatic failover', async () => {
    const etcd = await startEtcd();
    onTestFinished(() => etcd.stop());
    await using sites = await OperatedSites.start('--arbiter', `etcd://${etcd.endpoint}`);
    const printed = await sites.runAll([...guide].flatMap(([title, lines]) => (title === afterRestore ? [] : lines)));
    expect(printed).toContain('standby west (ready), automatic failover');
    await using proxy = await startHaproxy(sites);
    const client = tlsClient(proxy.endpoint, { ...sites.addresses('east') }, 1);
    const put = (Key: string) => client.send(new PutObjectCommand({ Bucket: 'runs', Key, Body: Key }));
    await put('before');
    await sites.kill('east');
    await expect.poll(() => put('after'), patiently).toBeDefined();
    client.destroy();
    expect([await sites.has('west', 'before'), await sites.has('west', 'after')]).toEqual([true, true]);
    const status = await sites.run({ site: 'west', line: 'status' });
    expect(status).toEqual({ code: 3, text: expect.stringContaining('the standby of s3://runs is not ready') });

    await sites.start('east');
    await expect.poll(async () => (await sites.bucket('west'))?.standby?.state, patiently).toBe('ready');
    await sites.runAll(runbook.get('The return'));
    expect(await sites.bucket('east')).toMatchObject({ home: 'east' });
    await expect.poll(async () => (await sites.bucket('east'))?.standby?.state, patiently).toBe('ready');
    await sites.kill('west');
    await expect(sites.put('east', 'refused')).rejects.toThrow();
    await sites.runAll([{ site: 'east', line: 'failover --from west --force' }]);
    await sites.put('east', 'accepted');
  });

  test('a restored home gives way to its replica, and a lost one is rebuilt', async () => {
    await using sites = await OperatedSites.start();
    await sites.kill('east');
    const restore = await sites.backUp('east');
    await sites.start('east');
    await sites.put('east', 'forgotten');
    await expect.poll(() => sites.has('west', 'forgotten'), patiently).toBe(true);
    await sites.kill('east');
    await restore();
    await sites.start('east');
    await expect.poll(async () => (await sites.bucket('east'))?.hold, patiently).toBe('restored');
    await sites.runAll(guide.get(afterRestore));
    await sites.runAll(runbook.get('The return'));
    expect(await sites.bucket('east')).toMatchObject({ home: 'east' });
    await sites.until('west', 'in-sync');

    await sites.kill('east');
    await sites.runAll(runbook.get('The outage'));
    await sites.erase('east');
    await sites.start('east');
    await sites.runAll(runbook.get("If the site's data is lost"));
    expect(await sites.bucket('east')).toMatchObject({ home: 'east' });
    expect(await sites.has('east', 'forgotten')).toBe(true);
  });
});
