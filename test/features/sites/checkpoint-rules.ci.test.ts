import { expect, test, vi } from 'vitest';
import { startJoinedSites, type TestSite } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';
import { TestEdge } from '../../support/test-edge.ts';

const bucket = 'runs';
const rule = 'checkpoint rule s3://runs/*/ --keep 2 --yes';

function run(
  { server: { endpoint, credentials } }: { server: Pick<TestSite['server'], 'endpoint' | 'credentials'> },
  line: string,
) {
  return runCommand([...line.split(' '), '--json'], {
    AWS_ENDPOINT_URL: endpoint,
    AWS_ACCESS_KEY_ID: credentials.accessKeyId,
    AWS_SECRET_ACCESS_KEY: credentials.secretAccessKey,
  });
}

async function save(site: TestSite, step: number) {
  for (const name of ['shard', 'done'])
    await site.client().putObject({ Bucket: bucket, Key: `a/step-${step}/${name}`, Body: name });
  expect(await run(site, `checkpoint commit s3://runs/a/step-${step}/ --step ${step}`)).toMatchObject({ code: 0 });
}

test('commits work through replicas and edges but not with multi-primary, and wait ends after a failover', async () => {
  await using sites = await startJoinedSites(['a', 'b'], { threads: 2 });
  const { a, b } = sites;
  for (const Bucket of [bucket, 'both']) await a.client().createBucket({ Bucket });
  await a.admin.replicateBucket({ bucket, sites: ['a', 'b'] });
  await a.admin.replicateBucket({ bucket: 'both', sites: ['a', 'b'], isMultiPrimary: true });
  expect((await run(a, 'checkpoint rule s3://both/*/ --yes')).err).toContain('multi-primary');
  await a.client().putObject({ Bucket: 'both', Key: 'a/1.pt', Body: 'weights' });
  expect((await run(a, 'checkpoint commit s3://both/a/1.pt --step 1')).err).toContain('multi-primary');
  await vi.waitFor(async () => expect(await run(b, rule)).toMatchObject({ code: 0 }), 30_000);
  await expect(a.admin.replicateBucket({ bucket, isMultiPrimary: true })).rejects.toThrow('checkpoint rules');

  await save(a, 0);
  await save(b, 1);
  expect((await run(b, 'wait s3://runs/a/step-1/')).last).toMatchObject({ durableIn: ['a', 'b'] });
  expect((await run(b, 'checkpoint latest s3://runs/a')).last).toMatchObject({ step: 1 });
  expect((await run(b, 'checkpoint latest s3://runs/new')).code).toBe(4);
  await a.client().putObject({ Bucket: bucket, Key: 'new/last.ckpt', Body: 'weights' });
  expect((await run(b, 'checkpoint latest s3://runs/new')).err).toContain('has files, but no commit');
  {
    await using edge = await TestEdge.start(a.admin, 'lab', [bucket]);
    const server = { endpoint: edge.status.endpoint, credentials: edge.grant };
    expect((await run({ server }, 'checkpoint latest s3://runs/a')).last).toMatchObject({ step: 1 });
  }

  await a.stop();
  expect((await run(b, 'checkpoint latest s3://runs/a')).last).toMatchObject({ step: 1 });
  await b.admin.takeOverBucket({ bucket, force: true });
  await save(b, 2);
  expect((await run(b, 'checkpoint ls s3://runs/a/')).lines).toMatchObject([
    { step: 2, durableIn: ['b'] },
    { step: 1 },
    { step: 0, isDue: false, keptBecause: 'not-durable' },
    { url: 's3://runs/a/' },
  ]);
  expect((await run(b, 'wait s3://runs/a/step-2/')).err).toContain('site a has not returned');
  expect((await run(b, 'wait s3://runs/a/step-2/ --sites 1')).code).toBe(0);
}, 120_000);

test('a site that is cut off names no latest checkpoint, and acknowledges no replicated setting', async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  const { a, b } = sites;
  await a.client().createBucket({ Bucket: bucket });
  await a.admin.replicateBucket({ bucket, sites: ['a', 'b'], readsLatest: true });
  await b.client().createBucket({ Bucket: 'own' });
  await b.admin.replicateBucket({ bucket: 'own', sites: ['a', 'b'], standby: 'a' });
  await vi.waitFor(async () => expect(await run(a, rule)).toMatchObject({ code: 0 }), 30_000);
  await save(a, 1);
  expect((await run(b, 'wait s3://runs/a/step-1/')).code).toBe(0);
  expect((await run(b, 'checkpoint latest s3://runs/a')).last).toMatchObject({ step: 1 });
  const own = async () => (await b.admin.listReplication()).find((each) => each.bucket === 'own');
  await vi.waitFor(async () => expect((await own())?.standby?.state).toBe('ready'), 30_000);

  await a.stop();
  expect(await run(b, 'checkpoint latest s3://runs/a')).toMatchObject({ code: 3, lines: [] });
  const unreachable = { code: 'site.unreachable' };
  await expect(b.admin.setHubNamespaces({ bucket: 'own', local: ['team'] })).rejects.toMatchObject(unreachable);
  await expect(b.admin.setBucket({ bucket: 'own', md5Etags: false })).rejects.toMatchObject(unreachable);
  expect(await b.admin.setBucket({ bucket: 'own', writeQuorum: 1 })).toMatchObject({ writeQuorum: 1 });
}, 120_000);
