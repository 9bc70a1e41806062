/** Runs the commands of protect-a-pair.md and failover.md, and compares what they print with the first page. */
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
const setup = await readCommands('protect-a-pair.md');
const runbook = await readCommands('failover.md');
const page = await readFile(new URL('../../../docs/operating/protect-a-pair.md', import.meta.url), 'utf8');

/**
 * Returns the lines of the page's block in this language. The state of the link and the arbiter's address can differ.
 */
function linesOf(language: 'text' | 'haproxy'): string[] {
  const block = page.split(`\`\`\`${language}\n`)[1]?.split('```')[0] ?? '';
  return block.split('\n').map((line) => line.replace(/(→ west:|etcd:).*/, '$1'));
}

/** Runs the page's command with the addresses of the test, and without TLS. */
async function startHaproxy(sites: OperatedSites): Promise<RunningProxy> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-haproxy-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const write = async (listen: string) => {
    const line = (/^copyset (balancer .*) \\$/m.exec(page)?.[1] ?? '')
      .replace('https://east1:9003', await sites.adminUrl('east'))
      .replace('https://west1:9003', await sites.adminUrl('west'));
    const text = await sites.runAll([{ site: 'east', line: `${line} --listen ${listen}` }]);
    expect(text.split('\n')).toEqual(expect.arrayContaining(linesOf('haproxy')));
    return text;
  };
  return RunningProxy.start('haproxy', { folder, servers: [], isPlain: true, write });
}

describe.skipIf(missing)(`the pages about failover${missing ? `, skipped: ${missing}` : ''}`, () => {
  test('two empty sites become a protected pair, and clients behind HAProxy follow its failover', async () => {
    const etcd = await startEtcd();
    onTestFinished(() => etcd.stop());
    const options = ['--arbiter', `etcd://${etcd.endpoint}`, '--admin-listen', '127.0.0.1:0'];
    await using sites = await OperatedSites.startEmpty(...options);
    const printed = await sites.runAll([...setup.values()].flat());
    for (const line of linesOf('text')) expect(printed).toContain(line);
    await using proxy = await startHaproxy(sites);
    const client = tlsClient(proxy.endpoint, { ...sites.addresses('east') }, 3);
    const put = (Key: string) => client.send(new PutObjectCommand({ Bucket: 'runs', Key, Body: Key }));
    await put('before');
    await sites.kill('east');
    await put('after');
    client.destroy();
    expect([await sites.has('west', 'before'), await sites.has('west', 'after')]).toEqual([true, true]);
    // Each bucket fails over by itself, so the other one can follow a little later.
    await expect
      .poll(() => sites.run({ site: 'west', line: 'status' }), patiently)
      .toEqual({ code: 3, text: expect.stringContaining('s3://runs are unprotected') });

    await sites.start('east');
    await expect.poll(async () => (await sites.bucket('west'))?.standby?.state, patiently).toBe('ready');
    await sites.runAll(runbook.get('The return'));
    expect(await sites.bucket('east')).toMatchObject({ home: 'east' });
  });

  test('a bucket gets a standby, moves and returns, and goes on without the standby only by command', async () => {
    await using sites = await OperatedSites.start();
    await sites.runAll(runbook.get('Settings of one bucket'));
    await sites.runAll(runbook.get('Planned moves'));
    expect(await sites.bucket('east')).toMatchObject({ home: 'east', readsLatest: true, standby: { site: 'west' } });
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
    await sites.runAll(runbook.get('A home that was restored from an old copy'));
    await sites.runAll(runbook.get('The return'));
    expect(await sites.bucket('east')).toMatchObject({ home: 'east' });
    await sites.until('west', 'in-sync');

    await sites.kill('east');
    await sites.runAll(runbook.get('A site is down'));
    await sites.erase('east');
    await sites.start('east');
    await sites.runAll(runbook.get("If the site's data is lost"));
    expect(await sites.bucket('east')).toMatchObject({ home: 'east' });
    expect(await sites.has('east', 'forgotten')).toBe(true);
  });
});
