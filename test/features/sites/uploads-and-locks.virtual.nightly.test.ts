/** Clients of the S3 API that have an open upload or a lock while the home changes. */
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { locksAt, putFenced } from '../../clients/locks/support.ts';
import { joinGroup } from '../../support/linked-sites.ts';
import { launchDatabase, type SiteNode, startSite, untilInSync } from '../../support/machine-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';

const bucket = 'models';
const patiently = { timeout: 60_000, interval: 250 };
const bodies = [Buffer.alloc(5 * MiB, 'first'), Buffer.from('last')];

type Plan = { readonly hasStandby: boolean; readonly catalog?: 'sqlite' | 'etcd' };

async function startPair(network: VirtualNetwork, { hasStandby, catalog = 'sqlite' }: Plan) {
  const arbiter = launchDatabase.etcd(await network.add('arbiter'));
  const sites = await Promise.all([
    startSite(network, { name: 'a', arbiter, catalog }),
    startSite(network, { name: 'b', arbiter }),
  ]);
  const [a, b] = [sites[0].nodes[0], sites[1].nodes[0]];
  await joinGroup(...sites);
  await a.client.createBucket(bucket);
  const roles = hasStandby ? { standby: 'b', failsOverAutomatically: true } : {};
  await a.admin.replicateBucket({ bucket, sites: ['b'], ...roles });
  if (hasStandby) await expect.poll(async () => (await b.replication())[0]?.standby?.state, patiently).toBe('ready');
  await untilInSync(sites, bucket);
  return { a, b };
}

/** Begins an upload, and sends its first part. */
async function begin(first: SiteNode) {
  const created = await first.client.ask({ method: 'POST', target: `/${bucket}/step-1?uploads=` });
  const query = `uploadId=${/<UploadId>([^<]*)/.exec(String(created.body))?.[1]}`;
  const parts: string[] = [];
  const putPart = async (node: SiteNode, number: number) => {
    const body = bodies[number - 1] as Buffer;
    const { etag } = await node.client.ask({
      method: 'PUT',
      target: `/${bucket}/step-1?partNumber=${number}&${query}`,
      body,
    });
    parts.push(`<Part><PartNumber>${number}</PartNumber><ETag>${etag}</ETag></Part>`);
  };
  await putPart(first, 1);
  /** Sends the rest, and resolves with the status of the completion. */
  return async (node: SiteNode) => {
    await putPart(node, 2);
    const body = Buffer.from(`<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`);
    return (await node.client.ask({ method: 'POST', target: `/${bucket}/step-1?${query}`, body })).status;
  };
}

async function expectWhole({ client }: SiteNode): Promise<void> {
  expect((await client.get(bucket, 'step-1'))?.body.equals(Buffer.concat(bodies))).toBe(true);
}

async function copyset({ dir }: SiteNode, line: string) {
  const { code, out, err } = await runWithText(line.split(' '), { COPYSET_DIR: dir });
  return { code, text: `${out}${err}` };
}

test('an upload and a lock go on when the home is killed', async () => {
  await using network = new VirtualNetwork();
  const { a, b } = await startPair(network, { hasStandby: true });
  const lock = await locksAt(a.target, b.target.endpoint).acquire(bucket, 'job');
  const finish = await begin(b);

  a.machine.signal('SIGKILL');
  await expect.poll(async () => (await b.replication())[0]?.home, patiently).toBe('b');
  expect(await finish(b)).toBe(200);
  await expectWhole(b);

  // New grants wait for the longest TTL, so the holder has renewed its lock at the new home when this one arrives.
  await using next = await locksAt(b.target).acquire(bucket, 'other');
  expect(next.token).toBeGreaterThan(lock.token);
  expect([lock.signal.aborted, await putFenced(b.target, lock)]).toEqual([false, 200]);
  await lock.release();
});

test('an upload outlasts a restart of one site and then of the other', async () => {
  await using network = new VirtualNetwork();
  const { a, b } = await startPair(network, { hasStandby: true });
  const finish = await begin(a);
  for (const [node, other, home] of [
    [a, b, 'b'],
    [b, a, 'a'],
  ] as const) {
    await node.machine.killPrograms();
    await expect.poll(async () => (await other.replication())[0]?.home, patiently).toBe(home);
    await node.start();
    await expect
      .poll(async () => (await node.replication())[0], patiently)
      .toMatchObject({ home, standby: { state: 'ready' } });
  }
  expect(await finish(a)).toBe(200);
  await expectWhole(a);
});

test('a holder outlasts an outage of 20 seconds that begins just before a renewal', async () => {
  await using network = new VirtualNetwork();
  const [a] = (await startSite(network, { name: 'a' })).nodes;
  await a.client.createBucket(bucket);
  await using lock = await locksAt(a.target).acquire(bucket, 'job');
  const pass = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));
  await pass(5_900);
  a.machine.signal('SIGSTOP');
  await pass(20_000);
  a.machine.signal('SIGCONT');
  await pass(30_000);
  expect([lock.signal.aborted, await putFenced(a.target, lock)]).toEqual([false, 200]);
});

test('an upload survives a planned move to the standby, and the old home forwards its requests', async () => {
  await using network = new VirtualNetwork();
  const { a, b } = await startPair(network, { hasStandby: true });
  const finish = await begin(a);
  expect(await copyset(b, `failover ${bucket}`)).toEqual({ code: 0, text: expect.stringContaining('Nothing is lost') });
  expect(await finish(a)).toBe(200);
  await expectWhole(b);
});

test.each([`failover ${bucket}`, 'failover --from a'])(
  'without a standby, `%s` names the upload, and needs --force',
  async (line) => {
    await using network = new VirtualNetwork();
    const { a, b } = await startPair(network, { hasStandby: false });
    const finish = await begin(a);
    const refused = await copyset(b, line);
    expect(refused.code).toBe(3);
    expect(refused.text).toMatch(/aborts 1 open upload that site b cannot continue: step-1.*--force/s);
    expect((await b.replication())[0]?.home).toBe('a');
    expect((await copyset(b, `${line} --force`)).code).toBe(0);
    expect(await finish(a)).toBe(404);
    if (!line.includes('--from')) return;

    await begin(b);
    expect(await copyset(a, 'failback')).toEqual({ code: 3, text: expect.stringContaining('aborts 1 open upload') });
    expect((await copyset(a, 'failback --force')).code).toBe(0);
  },
);

test('completions that share a transaction of etcd can each be repeated at the new home', async () => {
  await using network = new VirtualNetwork();
  const { a, b } = await startPair(network, { hasStandby: true, catalog: 'etcd' });
  const prepare = async (key: string) => {
    const created = await a.client.ask({ method: 'POST', target: `/${bucket}/${key}?uploads=` });
    const query = `uploadId=${/<UploadId>([^<]*)/.exec(String(created.body))?.[1]}`;
    const part = { method: 'PUT', target: `/${bucket}/${key}?partNumber=1&${query}`, body: Buffer.from(key) };
    const line = `<Part><PartNumber>1</PartNumber><ETag>${(await a.client.ask(part)).etag}</ETag></Part>`;
    const body = Buffer.from(`<CompleteMultipartUpload>${line}</CompleteMultipartUpload>`);
    return async ({ client }: SiteNode) => {
      const answer = await client.ask({ method: 'POST', target: `/${bucket}/${key}?${query}`, body });
      return `${answer.status} ${/<ETag>([^<]*)/.exec(String(answer.body))?.[1]}`;
    };
  };
  const completions = await Promise.all(Array.from({ length: 12 }, (_, at) => prepare(`shard-${at}`)));
  const first = await Promise.all(completions.map((complete) => complete(a)));
  expect(new Set(first).size).toBe(12);
  await expect.poll(async () => (await a.replication())[0]?.links[0]?.state, patiently).toBe('in-sync');
  await a.machine.killPrograms();
  expect(await Promise.all(completions.map((complete) => complete(b)))).toEqual(first);
});
