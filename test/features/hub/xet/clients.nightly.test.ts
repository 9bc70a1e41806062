/** The Python client with its default settings, which make it upload over Xet. */
import { hash, randomBytes } from 'node:crypto';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { hubEndpoint } from '../../../../src/contracts/hub/layout.ts';
import { type PythonTool, run } from '../../../api/s3/stock-clients/python-tool.ts';
import { describeClient, output } from '../../../api/s3/stock-clients/support/presence.ts';
import { startDevSite } from '../../../support/dev-site.ts';
import { startJoinedSites, TestSite } from '../../../support/joined-sites.ts';
import { startTestS3Api, testKey } from '../../../support/s3-api.ts';
import { hfCommand, hubClient, hubEnvironment, oldHubClient } from '../clients.ts';
import { startUpstream } from '../mirror-setup.ts';
import { allow, hubRequests, model, tokenOf } from '../read-requests.ts';
import { storeRepository } from '../stored-repository.ts';
import { Observer } from './observer.ts';

const root = await mkdtemp(join(tmpdir(), 'copyset-xet-'));
afterAll(() => rm(root, { recursive: true }));

/** The client groups the bytes of such numbers before it compresses them. */
const floats = Buffer.from(Float32Array.from({ length: 2 ** 19 }, () => (Math.random() - 0.5) / 50).buffer);
const files: Readonly<Record<string, Buffer>> = {
  'f32.safetensors': floats,
  'duplicate.safetensors': floats,
  'bf16.safetensors': Buffer.from(floats.filter((_, at) => at % 4 >= 2)),
  'random.bin': randomBytes(2 ** 20 + 1),
  'text.bin': Buffer.from(Array.from({ length: 100_000 }, (_, line) => `line ${line}\n`).join('')),
  'zeros.bin': Buffer.alloc(2 ** 22),
  'empty.bin': Buffer.alloc(0),
  'config.json': Buffer.from('{}'),
};
const folder = join(root, 'model');
await mkdir(folder);
for (const [name, content] of Object.entries(files)) await writeFile(join(folder, name), content);

type Hub = { readonly endpoint: string; readonly token: string };

async function environment({ endpoint, token }: Hub, more: NodeJS.ProcessEnv = {}) {
  const home = await mkdtemp(join(root, 'home-'));
  return { ...hubEnvironment({ endpoint: hubEndpoint(endpoint, 'bucket'), token, home }), ...more };
}

async function expectFiles({ endpoint, token }: Hub, id: string, expected = files) {
  for (const [name, content] of Object.entries(expected)) {
    const { body } = await hubRequests(endpoint, token)(`/${id}/resolve/main/${name}`);
    expect(hash('sha256', body), name).toBe(hash('sha256', content));
  }
}

async function expectDownload(client: PythonTool, env: NodeJS.ProcessEnv) {
  const target = await mkdtemp(join(root, 'download-'));
  await output(hfCommand(client), ['download', 'team/model', '--local-dir', target], env);
  for (const [name, content] of Object.entries(files))
    expect((await readFile(join(target, name))).equals(content), name).toBe(true);
}

/** Every server of this kind offers the large files of the model over Xet, and reports progress often. */
async function startHub(options: Parameters<typeof startTestS3Api>[0] = {}) {
  const api = await startTestS3Api({ ...options, limits: { maxPlainHubFileBytes: 2 ** 20, lateReplyMs: 10 } });
  const { store } = api.storage;
  const query = { prefix: '', delimiter: '', after: undefined, limit: 1000 };
  const openUploads = async () => (await store.listUploads('bucket', query)).uploads;
  const endpoint = `${options.tls ? 'https' : 'http'}://127.0.0.1:${api.server.address.port}`;
  return Object.assign(api, { store, openUploads, endpoint, token: tokenOf(testKey) });
}

const upload = ['upload', 'team/model', folder];
const client = await hubClient();

describeClient('hf_xet', client, (tool) => {
  test('hf uploads with a narrow key to an encrypted, versioned bucket, and downloads over Xet', async () => {
    await using hub = await startHub();
    await hub.store.changeBucket('bucket', { versioning: 'enabled', encryption: { kind: 'sse-s3' } });
    using observer = await Observer.start(hub.endpoint);
    const key = await hub.createKey('narrow', [allow('s3:GetObject', '*'), allow('s3:PutObject', 'models/team/*')]);
    const env = await environment({ endpoint: observer.endpoint, token: tokenOf(key) });
    await output(hfCommand(tool), upload, env);
    await expectFiles(hub, 'team/model');
    expect([observer.count('/v2/shards'), await hub.openUploads()]).toEqual([1, []]);
    await expectDownload(tool, env);
    expect(observer.count('/xet/read/')).toBeGreaterThan(3);
    expect(hub.storage.context.memory.inUse).toBe(0);
  });

  test('one process pushes repeatedly, while its tokens expire and a reply is lost', async () => {
    await using hub = await startHub();
    using observer = await Observer.start(hub.endpoint);
    observer.hurriesTokens = true;
    observer.lostShardReplies = 1;
    const env = await environment({ token: hub.token, endpoint: observer.endpoint });
    await output(tool.python, [join(import.meta.dirname, 'push.py'), folder, 'team/a', 'team/b'], env);
    await expectFiles(hub, 'team/a', { ...files, 'longer.bin': Buffer.concat([Buffer.from('header'), floats]) });
    await expectFiles(hub, 'team/b');
    expect(observer.count('xet-write-token')).toBeGreaterThan(6);
    expect([observer.count('/shards'), await hub.openUploads()]).toEqual([4, []]);
  });

  test('each encoding of chunks works, and so does version 1 of the route for shards', async () => {
    await using hub = await startHub();
    using observer = await Observer.start(hub.endpoint);
    const env = await environment(
      { token: hub.token, endpoint: observer.endpoint },
      { HF_XET_CLIENT_SHARD_API_VERSION: '1' },
    );
    // The client chooses one encoding for each xorb, so each file gets its own upload.
    for (const name of ['f32.safetensors', 'text.bin', 'random.bin']) {
      await output(hfCommand(tool), ['upload', 'team/model', join(folder, name)], env);
      await expectFiles(hub, 'team/model', { [name]: await readFile(join(folder, name)) });
    }
    expect([observer.encodings, observer.count('/v1/shards')]).toEqual([new Set([0, 1, 2]), 3]);
  });

  test('both directions work over TLS', async () => {
    const [key, cert] = [join(root, 'key.pem'), join(root, 'cert.pem')];
    // The client does not accept the certificate of an authority for a server, which is what `testCertificate` is.
    const extensions = ['-addext', 'subjectAltName=IP:127.0.0.1', '-addext', 'basicConstraints=critical,CA:FALSE'];
    const args = ['req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-subj', '/CN=hub', '-keyout', key, '-out', cert];
    await output('openssl', [...args, ...extensions], process.env);
    await using hub = await startHub({ tls: { key: await readFile(key, 'utf8'), cert: await readFile(cert, 'utf8') } });
    const env = await environment(hub, { SSL_CERT_FILE: cert });
    await output(hfCommand(tool), upload, env);
    await expectDownload(tool, env);
    expect(hub.records.map(({ operation }) => operation)).toContain('HubXetDownload');
  });
});

describeClient('hf_xet', client, (tool) => {
  test('an upload works if each request goes to another node', async () => {
    await using site = await startDevSite();
    await site.nodes[0].s3.createBucket('bucket');
    using observer = await Observer.start(...site.nodes.map(({ endpoint }) => endpoint));
    const hub = { endpoint: observer.endpoint, token: tokenOf(site.ready) };
    await output(hfCommand(tool), upload, await environment(hub));
    await expectFiles(hub, 'team/model');
    expect(observer.count('/shards')).toBe(1);
  });

  test('both directions work through a replica', async () => {
    await using sites = await startJoinedSites(['home', 'replica']);
    await sites.home.client().createBucket({ Bucket: 'bucket' });
    await sites.home.admin.replicateBucket({ bucket: 'bucket', sites: ['replica'] });
    await expect.poll(() => sites.replica.client().headBucket({ Bucket: 'bucket' })).toBeDefined();
    using observer = await Observer.start(sites.replica.server.endpoint);
    const hub = { endpoint: observer.endpoint, token: tokenOf(sites.home.server.credentials) };
    await output(hfCommand(tool), upload, await environment(hub));
    await expectFiles(hub, 'team/model');
    expect(observer.count('/shards')).toBe(1);
    expect((await sites.home.client().listMultipartUploads({ Bucket: 'bucket' })).Uploads).toBeUndefined();
    await sites.home.stop();
    observer.offersXet = true;
    await expectDownload(tool, await environment(hub));
    expect(observer.count('/v1/reconstructions/')).toBeGreaterThan(3);
  });

  test('a mirror serves a file of several xorbs while it fetches that file once', async () => {
    await using upstream = await startUpstream();
    const content = Buffer.alloc(150e6, randomBytes(1_000_003));
    await upstream.add('team/large', { file: content });
    await using site = await TestSite.start('mirror', { ...upstream.settings, hubBucket: 'bucket' });
    await site.client().createBucket({ Bucket: 'bucket' });
    using observer = await Observer.start(site.server.endpoint);
    observer.offersXet = true;
    const env = await environment({ endpoint: observer.endpoint, token: tokenOf(site.server.credentials) });
    await output(hfCommand(tool), ['download', 'team/large', 'file', '--local-dir', join(root, 'large')], env);
    expect((await readFile(join(root, 'large', 'file'))).equals(content)).toBe(true);
    expect(observer.count('/xorbs/')).toBeGreaterThan(2);
    expect(upstream.relay.downloads).toEqual(['file']);
  });

  test('the user is told if the quota has no space for the files', async () => {
    await using site = await TestSite.start('site');
    await site.client().createBucket({ Bucket: 'bucket' });
    await site.admin.setQuota({ bucket: 'bucket', bytes: 2 ** 20 });
    const env = await environment({ endpoint: site.server.endpoint, token: tokenOf(site.server.credentials) });
    const { code, err } = await run(hfCommand(tool), ['upload', 'team/model', join(folder, 'zeros.bin')], env);
    expect([code, err]).toEqual([1, expect.stringMatching(/quota/)]);
  });
});

const oldClient = await oldHubClient();

describeClient('huggingface_hub 0.36', oldClient, (tool) => {
  test('the old client downloads over Xet, too', async () => {
    await using hub = await startHub();
    await storeRepository(hub.store, model, files);
    await expectDownload(tool, await environment(hub));
    expect(hub.records.map(({ operation }) => operation)).toContain('HubXetDownload');
  });
});
