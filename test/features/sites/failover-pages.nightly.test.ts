/** Runs the commands of protect-a-pair.md and failover.md, and compares what they print with the first page. */
import { execFile } from 'node:child_process';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { S3 } from '@aws-sdk/client-s3';
import { describe, expect, onTestFinished, test } from 'vitest';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import { startEtcd, whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { RunningProxy } from '../../project/deploy/proxy.ts';
import { runCommand } from '../../support/run-command.ts';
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

/** Runs the page's shell block that has this text, in a folder that stands for /etc/haproxy. */
async function runBlock(text: string, folder: string, edit = (block: string) => block, variables = {}): Promise<void> {
  const blocks = [...page.matchAll(/^```sh\n(.*?)^```/gms)].map(([, block = '']) => block);
  const block = (blocks.find((each) => each.includes(text)) ?? expect.unreachable())
    .replaceAll('/etc/haproxy', folder)
    .replaceAll('s3.example.com', 'localhost');
  const main = join(import.meta.dirname, '../../../src/cli/main.ts');
  const env = { PATH: `${dirname(process.execPath)}:${process.env.PATH}`, MAIN: main, ...variables };
  const script = `copyset() { node "$MAIN" "$@"; }\n${edit(block)}`;
  await promisify(execFile)('sh', ['-ec', script], { cwd: folder, env });
}

/** Runs the page's command with the addresses of the test, and with the key that `printed` shows. */
async function startHaproxy(sites: OperatedSites, folder: string, printed: string): Promise<RunningProxy> {
  const [, id, secret] = /Access key id: +(\S+)\nSecret access key: +(\S+)/.exec(printed) ?? [];
  const urlOf = async (site: 'east' | 'west') => (await sites.adminUrl(site)).replace('127.0.0.1', 'localhost');
  const [east, west] = [await urlOf('east'), await urlOf('west')];
  const write = async (listen: string) => {
    const edit = (block: string) =>
      block.replace('https://east1:9003', east).replace('https://west1:9003', `${west} --listen ${listen}`);
    await runBlock('copyset balancer', folder, edit, { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret });
    const text = await readFile(join(folder, 'copyset.cfg'), 'utf8');
    expect(text.split('\n')).toEqual(expect.arrayContaining(linesOf('haproxy')));
    return text;
  };
  return RunningProxy.start('haproxy', { folder, servers: [], write });
}

describe.skipIf(missing)(`the pages about failover${missing ? `, skipped: ${missing}` : ''}`, () => {
  test('two empty sites become a protected pair, and clients behind HAProxy follow its failovers', async () => {
    const etcd = await startEtcd();
    onTestFinished(() => etcd.stop());
    const folder = await mkdtemp(join(tmpdir(), 'copyset-haproxy-'));
    onTestFinished(() => rm(folder, { recursive: true }));
    await runBlock('openssl', folder);
    await runCommand(['encryption', 'create-master-key', join(folder, 'master-key')]);
    await using sites = await OperatedSites.startEmpty(
      ...['--arbiter', `etcd://${etcd.endpoint}`, '--admin-listen', '127.0.0.1:0'],
      ...['--master-key-file', join(folder, 'master-key')],
      ...['--tls-cert', join(folder, 'fullchain.pem'), '--tls-key', join(folder, 'privkey.pem')],
    );
    await sites.runAll(setup.get('Connect the sites'));
    const untilReady = async (site: 'east' | 'west') =>
      await expect.poll(async () => (await sites.bucket(site))?.standby?.state, patiently).toBe('ready');
    await untilReady('east');
    const status = await sites.runAll([{ site: 'east', line: 'status' }]);
    for (const line of linesOf('text')) expect(status).toContain(line);
    const key = await sites.runAll(setup.get('Put HAProxy in front'));
    await using running = new AsyncDisposableStack();
    const connect = async () => {
      const { endpoint } = running.use(await startHaproxy(sites, folder, key));
      const requestHandler = { httpsAgent: { ca: await readFile(join(folder, 'authority.pem')) } };
      const credentials = { ...sites.addresses('east') };
      const client = new S3({ endpoint, region: 'us-east-1', forcePathStyle: true, credentials, requestHandler });
      return running.adopt(client, () => client.destroy());
    };
    let client = await connect();
    const put = (Key: string) => client.putObject({ Bucket: 'runs', Key, Body: Key });
    const rehearsal = Object.groupBy(setup.get('Rehearse a failover') ?? [], ({ site }) => site);
    await put('1 at east');
    await sites.kill('east');
    await put('2 at west');
    // The group's home follows the buckets a moment later.
    await expect.poll(() => sites.runAll([{ site: 'west', line: 'site ls' }])).toContain('west (home, active)');
    expect(await sites.runAll(rehearsal.west)).toContain('Secret access key');
    expect(await sites.run({ site: 'west', line: 'status' })).toEqual({
      code: 3,
      text: expect.stringContaining('unprotected'),
    });

    await sites.start('east');
    // East has other ports now, so it needs another balancer.
    client = await connect();
    await untilReady('west');
    expect(await sites.runAll(rehearsal.east)).toContain('east (home, active)');
    await put('3 at east');

    await untilReady('east');
    await sites.runAll([{ site: 'west', line: 'failover --from east' }]);
    await untilReady('west');
    await put('4 at west');
    await sites.kill('west');
    await put('5 at east');
    expect((await client.listObjectsV2({ Bucket: 'runs' })).KeyCount).toBe(5);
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
