/**
 * Installs the Helm chart in each of its modes.
 *
 * @module-tag alone
 */
import { randomBytes } from 'node:crypto';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { root } from '../../../../tools/process.ts';
import { controlAddress } from './cluster.ts';
import { chart, describeOnKubernetes, secret } from './namespace.ts';

const objects = 20;
const storage = { volumes: 3 };
const buckets = { models: {} };
const rootKey = { accessKeyId: 'ADMIN', secretAccessKey: 'secret-of-the-site-test' };

describeOnKubernetes('The modes of the chart', (namespace) => {
  type Store = { endpoint: string; readonly accessKeyId: string; readonly secretAccessKey: string };

  /** As a client in the cluster. */
  async function copyset(store: Store, ...args: readonly string[]): Promise<string> {
    const key = [`AWS_ACCESS_KEY_ID=${store.accessKeyId}`, `AWS_SECRET_ACCESS_KEY=${store.secretAccessKey}`];
    return namespace.run(
      'env',
      ...key,
      process.execPath,
      `${root}bin/copyset.mjs`,
      ...args,
      '--endpoint',
      store.endpoint,
    );
  }

  /** Uploads through the service, runs `disturb`, and reads everything back. */
  async function expectDurable(store: Store, disturb: () => Promise<unknown>): Promise<void> {
    const [source, target] = [join(namespace.folder, 'source'), join(namespace.folder, 'target')];
    for (const path of [source, target]) await rm(path, { recursive: true, force: true });
    await mkdir(source);
    const contents = Array.from({ length: objects }, (_, at) => randomBytes(10_000 * (at + 1)));
    for (const [at, content] of contents.entries()) await writeFile(join(source, `${at}`), content);
    await copyset(store, 'cp', '-r', source, 's3://models/data');
    await disturb();
    await copyset(store, 'cp', '-r', 's3://models/data', target);
    for (const [at, content] of contents.entries())
      expect(content.equals(await readFile(join(target, `${at}`)))).toBe(true);
  }

  test('a site survives a lost data claim, and a new installation with hostNetwork and no keys', async () => {
    const keyFile = join(namespace.folder, 'master-key');
    await namespace.run(process.execPath, `${root}bin/copyset.mjs`, 'encryption', 'create-master-key', keyFile);
    await namespace.apply(
      secret('files', { key: await readFile(keyFile, 'utf8'), backup: randomBytes(32).toString('hex') }),
    );
    const files = { masterKey: { existingSecret: 'files' }, backupKey: { existingSecret: 'files', key: 'backup' } };
    const values = { storage, buckets, ...files };
    const endpoint = await namespace.install('managed', values);
    const keys = await namespace.readSecret('managed-keys');
    const site = { endpoint, ...keys } as Store;
    await namespace.expectHealthy('managed', 3);
    await expectDurable(site, async () => {
      await namespace.kubectl('delete', 'pvc/data-managed-0', 'pod/managed-0');
      await namespace.expectHealthy('managed', 3);
    });
    await expectDurable(site, async () => {
      await namespace.run('helm', 'uninstall', 'managed', '--wait');
      await expect
        .poll(() => namespace.kubectl('get', 'statefulsets,pods', '-o', 'name'), { timeout: 300_000 })
        .toBe('');
      await namespace.kubectl('delete', 'secret/managed-keys');
      site.endpoint = await namespace.install('managed', { ...values, hostNetwork: true });
    });
    expect(await namespace.readSecret('managed-keys')).toEqual(keys);
    const address = (kind: string) => namespace.field('pod/managed-0', `.status.${kind}`);
    expect(await address('podIP')).toBe(await address('hostIP'));
    await namespace.run('helm', 'uninstall', 'managed', '--wait');
  });

  test('a member of a fleet gets a new token, and its next pod serves the model without the site', async () => {
    const nodeSelector = { 'kubernetes.io/hostname': namespace.cluster.machines[0] };
    const fleet = { enabled: true, buckets: ['models'], budget: '64MiB', nodeSelector };
    const keys = { app: { write: ['models'], useFleet: true } };
    const values = { mode: 'single', storage, buckets, keys, fleet };
    await namespace.install('cached', values);
    await namespace.copyset('cached-0', 'edge', 'rm', 'fleet', '--yes');
    await namespace.install('cached', values);
    const edge = async () => JSON.parse(await namespace.copyset('cached-0', 'edge', 'ls'));
    await expect.poll(edge, { timeout: 240_000, interval: 10_000 }).toMatchObject({ state: 'connected' });
    const rollout = (verb: string, ...flags: string[]) =>
      namespace.kubectl('rollout', verb, 'ds/cached-fleet', ...flags);
    const app = await namespace.readSecret('cached-key-app');
    expect(app.AWS_ENDPOINT_URL_S3).toBe(`http://cached-fleet.${namespace.name}.svc:9000`);
    // The Service answers only on a machine with a member.
    const endpointOfMember = async () => {
      const members = ['pods', '--selector=app.kubernetes.io/name=copyset-fleet'];
      return `http://${await namespace.kubectl('get', ...members, '-o', 'jsonpath={.items[0].status.podIP}')}:9000`;
    };
    const { AWS_ACCESS_KEY_ID: accessKeyId = '', AWS_SECRET_ACCESS_KEY: secretAccessKey = '' } = app;
    const member = { endpoint: await endpointOfMember(), accessKeyId, secretAccessKey };
    await expectDurable(member, async () => {
      await namespace.copyset('cached-0', 'warmup', 's3://models/data', '--edge=fleet', '--machines=all');
      await namespace.kubectl('delete', 'statefulset/cached', '--cascade=foreground');
      await rollout('restart');
      await rollout('status', '--timeout=3m');
      // Only the edge's own key works without the site.
      Object.assign(member, await namespace.readSecret('cached-fleet'), { endpoint: await endpointOfMember() });
    });
    await namespace.run('helm', 'uninstall', 'cached', '--wait');
  });

  test('manifests applied twice make one key, even if the job is killed, and follow changed values', async () => {
    const render = `helm template plain ${chart} --no-hooks --set fullnameOverride=plain,mode=single`;
    const apply = (bucket: string) =>
      namespace.run('sh', '-c', `${render} --set 'keys.app.read={${bucket}}' | kubectl apply -f -`);
    const ofRelease = '--selector=app.kubernetes.io/instance=plain';
    const finish = () => namespace.kubectl('wait', '--for=condition=Complete', 'jobs', ofRelease, '--timeout=3m');
    await apply('models');
    await expect
      .poll(() => namespace.kubectl('delete', 'pods', `${ofRelease},job-name`), { timeout: 60_000 })
      .toContain('deleted');
    await finish();
    const key = await namespace.readSecret('plain-key-app');
    expect(await apply('models')).not.toContain('created');
    await apply('others');
    await finish();
    expect(await namespace.readSecret('plain-key-app')).toEqual(key);
    expect(JSON.parse(await namespace.copyset('plain-0', 'key', 'ls')).policy).toContain(':::others');
    await namespace.kubectl('delete', 'statefulsets,jobs', ofRelease);
  });

  let single: Store;

  test('a store with several volumes survives the deletion of its pod', async () => {
    const endpoint = await namespace.install('copyset', {
      mode: 'single',
      storage,
      buckets: { ...buckets, volumes: {} },
    });
    const key = await namespace.kubectl('exec', 'copyset-0', '-c', 'copyset', '--', 'cat', '/data/root-key.json');
    single = { endpoint, ...(JSON.parse(key) as Omit<Store, 'endpoint'>) };
    // The claims of this cluster are folders of one disk.
    expect(await namespace.run('helm', 'test', 'copyset', '--logs').catch(String)).toContain('share one disk');
    await expectDurable(single, async () => {
      await namespace.kubectl('delete', 'pod', 'copyset-0');
      await namespace.kubectl('rollout', 'status', 'statefulset/copyset', '--timeout=3m');
    });
  });

  /** Installs a release whose catalog is in the etcd of the cluster. */
  async function installSite(name: string, values: object): Promise<Store> {
    await namespace.apply(secret(name, { url: `etcd://${controlAddress}:2379/${namespace.name}-${name}`, ...rootKey }));
    const secrets = { catalog: { existingSecret: name }, rootKey: { existingSecret: name } };
    const endpoint = await namespace.install(name, { mode: 'external', buckets, ...secrets, ...values });
    return { endpoint, ...rootKey };
  }

  /** Replaces all pods while curl, which never retries, writes through the service. */
  async function updateWhileWriting(name: string, { endpoint, accessKeyId, secretAccessKey }: Store): Promise<void> {
    const signed = ['--aws-sigv4', 'aws:amz:us-east-1:s3', '--user', `${accessKeyId}:${secretAccessKey}`];
    const put = ['-sS', '--fail-with-body', '-X', 'PUT', '-H', 'x-amz-content-sha256: UNSIGNED-PAYLOAD', ...signed];
    await namespace.kubectl('rollout', 'restart', `statefulset/${name}`);
    let isDone = false;
    const writeUntilDone = async () => {
      while (!isDone)
        await namespace.run('curl', ...put, '--data', randomBytes(5_000).toString('hex'), `${endpoint}/models/key`);
    };
    const rollout = namespace.kubectl('rollout', 'status', `statefulset/${name}`, '--timeout=5m').finally(() => {
      isDone = true;
    });
    await Promise.all([rollout, writeUntilDone()]);
  }

  test('three pods with their own disks form a site, and no request fails during an update', async () => {
    await namespace.kubectl(
      'label',
      'nodes',
      '--all',
      '--overwrite',
      'topology.kubernetes.io/zone=east',
      'example.com/rack=12',
    );
    const site = await installSite('site', {
      topology: { zoneLabel: 'topology.kubernetes.io/zone', rackLabel: 'example.com/rack' },
      replicaCount: 3,
      storage: { volumes: 1, size: '1Gi', data: { size: '1Gi' } },
    });
    await namespace.expectHealthy('site', 3);
    const nodes = JSON.parse(await namespace.kubectl('exec', 'site-0', '--', 'copyset', 'status', '--json')).nodes;
    expect(nodes).toMatchObject([0, 1, 2].map(() => ({ zone: 'east', rack: '12' })));
    await expectDurable(site, async () => {
      await namespace.kubectl('delete', 'pod', 'site-1');
      await namespace.kubectl('rollout', 'status', 'statefulset/site', '--timeout=3m');
    });
    await namespace.expectHealthy('site', 3);
    await expectDurable(site, () => updateWhileWriting('site', site));
    await namespace.expectHealthy('site', 3);
    await expectDurable(site, async () => {
      // Given several pods, kubectl 1.34 may wait forever for their successors to end (kubernetes/kubernetes#135562).
      await Promise.all([0, 1, 2].map((at) => namespace.kubectl('delete', 'pod', `site-${at}`)));
      await namespace.kubectl('rollout', 'status', 'statefulset/site', '--timeout=3m');
    });
    await namespace.run('helm', 'uninstall', 'site', '--wait');
  });

  test('two pods without disks share volumes at an S3 endpoint, and no request fails during an update', async () => {
    const { accessKeyId, secretAccessKey } = single;
    const credentials = `aws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n`;
    await namespace.apply(secret('storage', { credentials }));
    const parameters = `endpoint=${single.endpoint}&credentials=/etc/copyset/storage/credentials`;
    const pair = await installSite('pair', {
      replicaCount: 2,
      storage: { urls: [1, 2, 3].map((number) => `s3://volumes/v${number}?${parameters}`) },
      extraVolumes: [{ name: 'storage', secret: { secretName: 'storage' } }],
      extraVolumeMounts: [{ name: 'storage', mountPath: '/etc/copyset/storage' }],
    });
    await expectDurable(pair, () => updateWhileWriting('pair', pair));
    await namespace.expectHealthy('pair', 2);
    await namespace.run('helm', 'uninstall', 'pair', '--wait');
  });

  test('a single server grows into a site, which keeps its root key and gets more pods without a restart', async () => {
    await expectDurable(single, async () => {
      await namespace.install('copyset', { storage, mode: 'managed', replicaCount: 1 });
      const first = await namespace.field('pod/copyset-0', '.metadata.uid');
      await namespace.install('copyset', { storage, replicaCount: 3 });
      expect(await namespace.field('pod/copyset-0', '.metadata.uid')).toBe(first);
      expect(single).toMatchObject({ secretAccessKey: (await namespace.readSecret('copyset-keys')).secretAccessKey });
      await namespace.expectHealthy('copyset', 3);
    });
    await namespace.run('helm', 'uninstall', 'copyset', '--wait');
  });
});
