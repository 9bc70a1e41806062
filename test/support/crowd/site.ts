/** Three real nodes with TLS, and a bucket of many objects. */
import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { Agent } from 'node:https';
import { join } from 'node:path';
import { createSecureContext } from 'node:tls';
import { S3, type S3ClientConfig } from '@aws-sdk/client-s3';
import { present } from '../../../src/base/assert.ts';
import { managedCatalog } from '../../../src/contracts/options/values.ts';
import { openDatabase } from '../../../src/store/startup/catalog/shared-catalog.ts';
import { startLocalPostgres } from '../../../tools/engines/local-postgres.ts';
import { type Machine, ManagedSite } from '../../store/managed-etcd/managed-site.ts';
import type { Ready } from '../dev-process.ts';
import { fillCatalog } from '../fill-catalog.ts';
import { testCertificate } from '../test-certificate.ts';
import { until } from '../until.ts';

export type CrowdSite = {
  /** The content of every object. */
  readonly content: Buffer;
  readonly objects: number;
  /** Returns a client with one connection. Successive numbers get different nodes. */
  client(number: number, config?: S3ClientConfig): S3;
  /** Returns the value of a metric on each node. */
  metric(name: string): Promise<number[]>;
  log(): string;
};

type SitePlan = { readonly catalog: 'etcd' | 'postgres'; readonly objects: number };

export const bucket = 'crowd';
const objectBytes = 4096;
const names = ['a', 'b', 'c'] as const;
const fillTimeoutMs = 3_600_000;

/** `stack` stops the site and its clients, and deletes its files. */
export async function startSite(stack: AsyncDisposableStack, { catalog, objects }: SitePlan): Promise<CrowdSite> {
  const serve: string[] = [];
  const site = stack.use(await ManagedSite.create({ disks: 1, serve }));
  for (const part of ['cert', 'key'] as const) {
    await writeFile(join(site.root, part), testCertificate[part]);
    serve.push(`--tls-${part}`, join(site.root, part));
  }
  const url = await (catalog === 'etcd' ? startOnEtcd(site) : startOnPostgres(stack, site));
  const first = site.machine(names[0]);
  await until('all copies', async () => (await first.status()).survives?.nodesForWrites === 1);
  const secureContext = createSecureContext({ ca: testCertificate.cert });
  const client: CrowdSite['client'] = (number, config) => {
    const httpsAgent = new Agent({ secureContext, servername: 'localhost', keepAlive: true, maxSockets: 1 });
    const { endpoint } = addressesOf(present(site.machines[number % names.length], 'a node'));
    const target = { endpoint, region: 'us-east-1', forcePathStyle: true, credentials: { ...site.rootKey } };
    return stack.adopt(new S3({ ...target, requestHandler: { httpsAgent }, ...config }), (s3) => s3.destroy());
  };
  const content = randomBytes(objectBytes);
  await client(0).createBucket({ Bucket: bucket });
  await client(0).putObject({ Bucket: bucket, Key: 'real/0', Body: content });
  const { kv, close } = await openDatabase(url, first.directory);
  stack.defer(close);
  await fillCatalog(kv, { bucket, objects }, AbortSignal.timeout(fillTimeoutMs));
  return {
    content,
    objects,
    client,
    metric: (name) => Promise.all(site.machines.map((machine) => readMetric(machine, name))),
    log: () => site.machines.map(({ name, program }) => `Node ${name}:\n${program?.err.slice(-3_000)}`).join('\n'),
  };
}

async function startOnEtcd(site: ManagedSite): Promise<string> {
  await site.init(names[0]);
  for (const name of names.slice(1)) await site.join(name);
  await site.untilVoters(names.length);
  return managedCatalog;
}

async function startOnPostgres(stack: AsyncDisposableStack, site: ManagedSite): Promise<string> {
  const postgres = await startLocalPostgres({ directory: join(site.root, 'postgres') });
  stack.defer(() => postgres.stop('SIGQUIT'));
  site.rootKey = { accessKeyId: 'CROWD', secretAccessKey: 'only-for-this-run' };
  const secretFile = join(site.root, 'secret');
  await writeFile(secretFile, site.rootKey.secretAccessKey, { mode: 0o600 });
  const start = (machine: Machine) =>
    machine.start([
      ...['--catalog', postgres.url, '--node-name', machine.name, '--volumes', machine.volumes.join()],
      ...['--listen', '127.0.0.1:0', '--admin-listen', '127.0.0.1:0', '--metrics-listen', '127.0.0.1:0'],
      ...['--root-access-key-id', site.rootKey.accessKeyId, '--root-secret-key-file', secretFile],
    ]);
  await Promise.all(names.map((name) => start(site.machine(name))));
  return postgres.url;
}

function addressesOf({ program }: Machine): Pick<Ready, 'endpoint' | 'metrics'> {
  return JSON.parse(present(program, 'a running node').out);
}

async function readMetric(machine: Machine, name: string): Promise<number> {
  const text = await (await fetch(`${addressesOf(machine).metrics}/metrics`)).text();
  return Number(present(new RegExp(`^${name} (\\S+)$`, 'm').exec(text)?.[1], `the metric ${name}`));
}
