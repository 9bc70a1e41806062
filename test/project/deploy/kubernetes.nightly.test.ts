/** Installs the Helm chart on a real Kubernetes node. */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { chown, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { stringify } from 'yaml';
import type { StoreStatus } from '../../../src/clients/admin/contract.ts';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import { clients, programsOf, servers } from './conda.ts';
import { whyNoDaemon } from './docker.ts';
import { releaseFile } from './release-files.ts';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const scripts = join(root, 'tools/engines/kubernetes');
const objects = 20;
const volumes = 3;
const storage = { volumes, size: '1Gi', data: { size: '1Gi' } };
/** The cluster has only one machine. */
const affinity = { podAntiAffinity: {} };
const userOfImage = 1000;
const rootKey = { accessKeyId: 'ADMIN', secretAccessKey: 'secret-of-the-site-test' };

function secret(name: string, stringData: object): object {
  return { apiVersion: 'v1', kind: 'Secret', metadata: { name }, stringData };
}

function reasonToSkip(): string | undefined {
  const obstacle = whyNoDaemon() ?? installIfPossible('dnsmasq', 'dnsmasq-base') ?? installIfPossible('cc', 'gcc');
  return obstacle ?? installIfPossible('CNI', 'containernetworking-plugins', () => existsSync('/usr/lib/cni/bridge'));
}

const obstacle = reasonToSkip();
const tools = obstacle === undefined ? await programsOf('kubernetes', [...clients, ...servers]) : { missing: obstacle };
const reason = 'missing' in tools ? tools.missing : undefined;
const title = reason === undefined ? 'Kubernetes' : `Kubernetes, skipped: ${reason}`;

describe.skipIf(reason !== undefined)(title, { timeout: 900_000 }, () => {
  const { bin = '' } = tools as { readonly bin?: string };
  const [helm, kubectl] = [join(bin, 'helm'), join(bin, 'kubectl')];
  const namespace = `copyset-${process.pid}`;
  let folder: string;
  let cluster: string;
  let chart: string;

  async function run(program: string, ...args: readonly string[]): Promise<string> {
    const env = { ...process.env, KUBECONFIG: join(cluster, 'kubeconfig'), KUBECTL: kubectl, HOME: folder };
    const inside = [`--net=/run/netns/${namespace}`, program, ...args];
    return (await promisify(execFile)('nsenter', inside, { env, maxBuffer: 2 ** 26 })).stdout;
  }

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-kubernetes-'));
    cluster = join(folder, 'cluster');
    const env = { ...process.env, KUBECTL: kubectl };
    await promisify(execFile)(join(scripts, 'start.sh'), [cluster, bin, namespace], { env });
    chart = await releaseFile('chart', folder);
    // The ctr of Debian 12 does not read compressed archives.
    const archive = await releaseFile('image', folder);
    await run('gunzip', archive);
    const image = archive.replace(/\.gz$/, '');
    await run('ctr', '-a', join(cluster, 'containerd.sock'), '-n', 'k8s.io', 'images', 'import', image);
  }, 600_000);

  afterAll(async () => {
    await promisify(execFile)(join(scripts, 'stop.sh'), [cluster, namespace]);
    await rm(folder, { recursive: true, force: true });
  });

  /** Directories on this machine, one for each claim. */
  async function makeDisks(name: string, count: number): Promise<void> {
    const disks = Array.from({ length: count }, (_, at) => join(folder, `${name}-disk${at}`));
    for (const path of disks) {
      await mkdir(path);
      await chown(path, userOfImage, userOfImage);
    }
    const claims = disks.map((path, at) => ({
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name: `${name}-disk${at}` },
      spec: { capacity: { storage: '1Gi' }, accessModes: ['ReadWriteOnce'], hostPath: { path } },
    }));
    await apply(claims);
  }

  async function apply(resources: readonly object[]): Promise<void> {
    const path = join(folder, 'resources.yaml');
    await writeFile(path, resources.map((each) => stringify(each)).join('---\n'));
    await run(kubectl, 'apply', '-f', path);
  }

  /** Installs or upgrades a release. An upgrade forgets the earlier values. */
  async function install(name: string, values: object): Promise<string> {
    const path = join(folder, `${name}.yaml`);
    const small = { resources: { requests: { cpu: '10m', memory: '64Mi' } }, image: { pullPolicy: 'Never' } };
    await writeFile(path, stringify({ ...small, fullnameOverride: name, ...values }));
    await run(helm, 'upgrade', '--install', name, chart, '--values', path, '--wait', '--timeout', '5m');
    const address = await run(kubectl, 'get', 'service', name, '-o', 'jsonpath={.spec.clusterIP}');
    return `http://${address}:9000`;
  }

  type Store = { endpoint: string; readonly accessKeyId: string; readonly secretAccessKey: string };

  /** As a client in the cluster. */
  async function copyset(store: Store, ...args: readonly string[]): Promise<string> {
    const key = [`AWS_ACCESS_KEY_ID=${store.accessKeyId}`, `AWS_SECRET_ACCESS_KEY=${store.secretAccessKey}`];
    return run('env', ...key, process.execPath, `${root}bin/copyset.mjs`, ...args, '--endpoint', store.endpoint);
  }

  /** Uploads through the service, runs `disturb`, and reads everything back. */
  async function expectDurable(store: Store, disturb: () => Promise<unknown>): Promise<void> {
    const [source, target] = [join(folder, 'source'), join(folder, 'target')];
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

  const makeBucket = (pod: string, bucket: string) =>
    run(kubectl, 'exec', pod, '-c', 'copyset', '--', 'copyset', 'bucket', 'create', bucket);

  test('by default, three pods run etcd, through an update and the loss of the first data claim', async () => {
    await makeDisks('managed', 3 * (volumes + 1) + 1);
    const keyFile = join(folder, 'master-key');
    await run(process.execPath, `${root}bin/copyset.mjs`, 'encryption', 'create-master-key', keyFile);
    await apply([secret('files', { key: await readFile(keyFile, 'utf8'), backup: randomBytes(32).toString('hex') })]);
    const files = { masterKey: { existingSecret: 'files' }, backupKey: { existingSecret: 'files', key: 'backup' } };
    const endpoint = await install('managed', { storage, affinity, ...files });
    const readKeys = async () => JSON.parse(await run(kubectl, 'get', 'secret', 'managed-keys', '-o', 'json')).data;
    const keys = await readKeys();
    const site = { endpoint, accessKeyId: atob(keys.accessKeyId), secretAccessKey: atob(keys.secretAccessKey) };
    await expectHealthy('managed', 3);
    await makeBucket('managed-0', 'models');
    await expectDurable(site, () => updateWhileWriting('managed', site));
    await expectDurable(site, async () => {
      await run(kubectl, 'delete', 'pvc/data-managed-0', 'pod/managed-0');
      await expectHealthy('managed', 3);
    });
    await expectDurable(site, async () => {
      await run(helm, 'uninstall', 'managed', '--wait');
      await expect.poll(() => run(kubectl, 'get', 'statefulsets,pods', '-o', 'name'), { timeout: 300_000 }).toBe('');
      site.endpoint = await install('managed', { storage, affinity, ...files });
    });
    expect(await readKeys()).toEqual(keys);
    await run(helm, 'uninstall', 'managed', '--wait');
  });

  test('a member of a fleet is warmed, and its next pod serves the model while the site is stopped', async () => {
    await makeDisks('cached', volumes + 1);
    const values = { mode: 'single', storage, rootKey: { existingSecret: 'cached' } };
    await apply([secret('cached', rootKey)]);
    await install('cached', values);
    const atSite = (line: string) => run(kubectl, 'exec', 'cached-0', '--', 'copyset', ...line.split(' '));
    await makeBucket('cached-0', 'models');
    const { token, accessKeyId, secretAccessKey } = JSON.parse(await atSite('edge add gpu --buckets models --json'));
    await apply([secret('gpu', { token })]);
    const resources = { requests: { cpu: '10m', memory: '64Mi' } };
    const fleet = { enabled: true, existingSecret: 'gpu', budget: '64MiB', hostPath: join(folder, 'nvme'), resources };
    await install('cached', { ...values, fleet });
    const rollout = (verb: string, ...flags: string[]) => run(kubectl, 'rollout', verb, 'ds/cached-fleet', ...flags);
    await rollout('status', '--timeout=3m');
    const address = await run(kubectl, 'get', 'service', 'cached-fleet', '-o', 'jsonpath={.spec.clusterIP}');
    const member = { endpoint: `http://${address}:9000`, ...rootKey };
    await expectDurable(member, async () => {
      await atSite('warmup s3://models/data --edge gpu --machines node1');
      await run(kubectl, 'delete', 'statefulset/cached', '--cascade=foreground');
      await rollout('restart');
      await rollout('status', '--timeout=3m');
      // Only the edge's own key works without the site.
      Object.assign(member, { accessKeyId, secretAccessKey });
    });
    await run(helm, 'uninstall', 'cached', '--wait');
  });

  let single: Store;

  test('a store with several volumes survives the deletion of its pod', async () => {
    await makeDisks('single', volumes + 1);
    const endpoint = await install('copyset', { mode: 'single', storage });
    const key = await run(kubectl, 'exec', 'copyset-0', '-c', 'copyset', '--', 'cat', '/data/root-key.json');
    single = { endpoint, ...(JSON.parse(key) as Omit<Store, 'endpoint'>) };
    await makeBucket('copyset-0', 'models');
    await expectDurable(single, async () => {
      await run(kubectl, 'delete', 'pod', 'copyset-0');
      await run(kubectl, 'rollout', 'status', 'statefulset/copyset', '--timeout=3m');
    });
  });

  test('a single server keeps its shape when it is upgraded or installed again', async () => {
    await expectDurable(single, async () => {
      await install('copyset', { storage });
      await expect(install('copyset', { storage, replicaCount: 3 })).rejects.toThrow('a single server has one pod');
      await run(helm, 'uninstall', 'copyset', '--wait');
      single.endpoint = await install('copyset', { storage });
    });
    expect(await run(kubectl, 'get', 'statefulset/copyset', '-o', 'jsonpath={.spec.replicas}')).toBe('1');
  });

  /** Installs a release whose catalog is in the etcd of the cluster. */
  async function installSite(name: string, values: object): Promise<Store> {
    await apply([secret(name, { url: `etcd://198.18.0.11:2379/${name}`, ...rootKey })]);
    const secrets = { catalog: { existingSecret: name }, rootKey: { existingSecret: name } };
    const endpoint = await install(name, { ...secrets, ...values });
    await makeBucket(`${name}-0`, 'models');
    return { endpoint, ...rootKey };
  }

  async function expectHealthy(name: string, count: number): Promise<void> {
    const command = ['exec', `${name}-0`, '--', 'copyset', 'status', '--json'];
    const status = async () => JSON.parse(await run(kubectl, ...command)) as StoreStatus;
    const nodes = Array.from({ length: count }, (_, at) => ({
      name: `${name}-${at}`,
      state: 'up',
      address: expect.stringMatching(/:9001$/),
    }));
    const healthy = { safety: 'safe', nodes, survives: { nodesForWrites: 1 } };
    await expect.poll(status, { timeout: 120_000, interval: 1_000 }).toMatchObject(healthy);
  }

  /** Replaces all pods while curl, which never retries, writes through the service. */
  async function updateWhileWriting(name: string, { endpoint, accessKeyId, secretAccessKey }: Store): Promise<void> {
    const signed = ['--aws-sigv4', 'aws:amz:us-east-1:s3', '--user', `${accessKeyId}:${secretAccessKey}`];
    const put = ['-sS', '--fail-with-body', '-X', 'PUT', '-H', 'x-amz-content-sha256: UNSIGNED-PAYLOAD', ...signed];
    await run(kubectl, 'rollout', 'restart', `statefulset/${name}`);
    let isDone = false;
    const writeUntilDone = async () => {
      while (!isDone) await run('curl', ...put, '--data', randomBytes(5_000).toString('hex'), `${endpoint}/models/key`);
    };
    const rollout = run(kubectl, 'rollout', 'status', `statefulset/${name}`, '--timeout=5m').finally(() => {
      isDone = true;
    });
    await Promise.all([rollout, writeUntilDone()]);
  }

  test('three pods with their own disks form a site, and no request fails during an update', async () => {
    await makeDisks('site', 6);
    await run(kubectl, 'label', 'nodes', '--all', 'topology.kubernetes.io/zone=east', 'example.com/rack=12');
    const site = await installSite('site', {
      topology: { zoneLabel: 'topology.kubernetes.io/zone', rackLabel: 'example.com/rack' },
      replicaCount: 3,
      storage: { volumes: 1, size: '1Gi', data: { size: '1Gi' } },
      affinity,
    });
    await expectHealthy('site', 3);
    const nodes = JSON.parse(await run(kubectl, 'exec', 'site-0', '--', 'copyset', 'status', '--json')).nodes;
    expect(nodes).toMatchObject([0, 1, 2].map(() => ({ zone: 'east', rack: '12' })));
    await expectDurable(site, async () => {
      await run(kubectl, 'delete', 'pod', 'site-1');
      await run(kubectl, 'rollout', 'status', 'statefulset/site', '--timeout=3m');
    });
    await expectHealthy('site', 3);
    await expectDurable(site, () => updateWhileWriting('site', site));
    await expectHealthy('site', 3);
    await expectDurable(site, async () => {
      await run(kubectl, 'delete', 'pod', 'site-0', 'site-1', 'site-2');
      await run(kubectl, 'rollout', 'status', 'statefulset/site', '--timeout=3m');
    });
    await run(helm, 'uninstall', 'site', '--wait');
  });

  test('two pods without disks share volumes at an S3 endpoint, and no request fails during an update', async () => {
    await makeBucket('copyset-0', 'volumes');
    const { accessKeyId, secretAccessKey } = single;
    const credentials = `aws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n`;
    await apply([secret('storage', { credentials })]);
    const parameters = `endpoint=${single.endpoint}&credentials=/etc/copyset/storage/credentials`;
    const pair = await installSite('pair', {
      replicaCount: 2,
      storage: { urls: [1, 2, 3].map((number) => `s3://volumes/v${number}?${parameters}`) },
      extraVolumes: [{ name: 'storage', secret: { secretName: 'storage' } }],
      extraVolumeMounts: [{ name: 'storage', mountPath: '/etc/copyset/storage' }],
    });
    await expectDurable(pair, () => updateWhileWriting('pair', pair));
    await expectHealthy('pair', 2);
    await run(helm, 'uninstall', 'pair', '--wait');
  });

  test('a single server grows into a site, and keeps its root key', async () => {
    await makeDisks('grown', 2 * (volumes + 1));
    await expectDurable(single, async () => {
      await install('copyset', { storage, mode: 'managed', replicaCount: 1 });
      await install('copyset', { storage, affinity, replicaCount: 3 });
      await expectHealthy('copyset', 3);
    });
    await run(helm, 'uninstall', 'copyset', '--wait');
  });
});
