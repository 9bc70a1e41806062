/** Lets a release build a setup, fill it, and answer all questions. */
import { mkdir, readFile, rm } from 'node:fs/promises';
import { present } from '../../../../src/base/assert.ts';
import { until } from '../../../support/until.ts';
import { type Deployment, type Key, type Member, rootKey } from './deployment.ts';
import { bytesOf, fill, fillLarge, type Kept, masterKeyOf, takeLock } from './fill.ts';
import { isBefore, releases } from './releases.ts';
import { assumeRole } from './requests.ts';
import { takeView, type View, Viewer } from './view.ts';

/** The file `record.json` in the folder of a setup. */
export type Recorded = {
  /** Whether the data is from a distant past, so that sessions and waiting events have expired. */
  readonly isStored: boolean;
  readonly kept: Kept;
  /** The view of `restored` is that of a store which the release itself has restored from its backup. */
  readonly views: Partial<Record<Member, View>>;
};

export const webhookSecret = `whsec_${Buffer.alloc(32, 1).toString('base64')}`;

/** The buckets that are in both sites, with the flags of `bucket replicate`. */
export const replicated = { plain: [], versions: [], secret: [], locked: [], both: ['--multi-primary'] } as const;

export async function readRecord(all: Deployment): Promise<Recorded> {
  return JSON.parse(await readFile(all.path('record.json'), 'utf8')) as Recorded;
}

export function backupOf(all: Deployment): string[] {
  return [all.path('backup'), '--backup-key-file', all.path('backup-key')];
}

/** Restores the newest snapshot into a new store, and starts it. */
export async function startRestored(all: Deployment): Promise<void> {
  const key = isBefore(all.program, '6abb0f50') ? [] : masterKeyOf(all);
  await all.run('restored', 'backup', 'restore', ...backupOf(all), ...key, '--volumes', '6');
  await all.start('restored');
}

async function createManagedNodes(all: Deployment): Promise<void> {
  const flagsOf = (node: Member) => {
    const addresses = ['--listen', `${all.host(node)}:19000`, '--node-listen', `${all.host(node)}:19001`];
    return ['--node-name', node, ...addresses, '--volumes', '2', '--no-start'];
  };
  // The known releases use HTTP by themselves, and have no value `off`.
  const http = releases.some((each) => each === all.release) ? [] : ['--tls', 'off'];
  const flags = [...flagsOf('a'), ...all.rootKeyFlags, ...http];
  const first = await all.run<{ invitation: string }>('a', 'node', 'init', ...flags);
  await all.start('a');
  for (const node of all.nodes.slice(1)) {
    await all.run(node, 'node', 'join', first.invitation, ...flagsOf(node));
    await all.start(node);
  }
}

async function createVolumesInS3(all: Deployment): Promise<string> {
  using service = all.client('service');
  await service.createBucket('volumes');
  const { accessKeyId, secretAccessKey } = rootKey;
  const key = `[default]\naws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n`;
  const query = `endpoint=${all.endpoint('service')}&credentials=${await all.write('service-key', key)}`;
  // The journal of the catalog needs a disk.
  return [all.path('disk'), ...[1, 2, 3, 4, 5].map((number) => `s3://volumes/v${number}?${query}`)].join();
}

async function create(all: Deployment): Promise<void> {
  await all.write('root-secret', rootKey.secretAccessKey);
  await all.write('webhooks/indexer', webhookSecret);
  if (all.has('encryption')) await all.run(undefined, 'encryption', 'create-master-key', all.path('master-key'));
  await all.startEngines();
  if (all.setup === 'managed-etcd') await createManagedNodes(all);
  else {
    const volumes = all.setup === 's3-volumes' ? await createVolumesInS3(all) : String(6 / all.nodes.length);
    const hash = all.setup === 'sha256' ? ['--name-hash', 'sha256'] : [];
    for (const node of all.nodes) await all.start(node, '--volumes', volumes, '--replicas', '3', ...hash);
  }
  if (all.nodes.length === 1) return;
  await until('a site that survives the loss of a node', async () => {
    const { survives, isRebalancing } = JSON.parse((await all.attempt('a', 'status')).out);
    return survives?.nodesForWrites === 1 && !isRebalancing;
  });
}

/** Leaves each site with changes that the other one lacks. Each is viewed while the other one is stopped. */
async function addSecondSite(all: Deployment, kept: Kept): Promise<Recorded['views']> {
  await all.start('west', '--volumes', '3');
  const { invitation } = await all.run<{ invitation: string }>('a', 'site', 'invite', 'west', '--as', 'east');
  await all.run('west', 'site', 'join', invitation);
  await all.run('a', 'bucket', 'create', 'both');
  for (const [bucket, flags] of Object.entries(replicated))
    await all.run('a', 'bucket', 'replicate', bucket, '--sites', 'east,west', ...flags);
  const edge = await all.run<Key & { token: string }>('a', 'edge', 'add', 'paris', '--buckets', 'plain');
  await all.start('edge', '--token', edge.token, '--budget', '1GiB');
  const pinned = ['small', 'uneven-sha256'];
  for (const key of pinned) await all.run('edge', 'warmup', `s3://plain/${key}`, '--pin');
  await until('equal sites', async () => (await all.attempt('west', 'site', 'verify')).code === 0);

  await all.stop('a');
  using west = all.client('west');
  await west.put('both', 'from-west', bytesOf(50, 100));
  const views = { west: await takeView(all, 'west', kept) };
  kept.keys.edge = { accessKeyId: edge.accessKeyId, secretAccessKey: edge.secretAccessKey };
  const viewer = new Viewer(all, 'edge', kept);
  for (const target of [...pinned, 'uneven-sha256?partNumber=2'])
    await viewer.look({ line: `GET /plain/${target}`, as: 'edge', fields: { 'x-amz-checksum-mode': 'ENABLED' } });
  await all.stop('west', 'edge');

  await all.start('a');
  using east = all.client('a');
  for (const bucket of ['plain', 'versions', 'secret', 'both']) await east.put(bucket, 'backlog', bytesOf(51, 100));
  await east.putParts('versions', 'backlog-parts', [bytesOf(52, 5 * 2 ** 20 + 9), bytesOf(53, 10)]);
  await east.delete('plain', 'copied');
  return { ...views, edge: viewer.view };
}

async function viewBackup(all: Deployment, kept: Kept): Promise<View> {
  await startRestored(all);
  const view = await takeView(all, 'restored', kept);
  await all.stop('restored');
  await rm(all.path('restored'), { recursive: true });
  return view;
}

/** Builds the setup with `all.program`, and leaves its first site running. */
export async function writeSetup(all: Deployment, { isStored }: Pick<Recorded, 'isStored'>): Promise<Recorded> {
  await create(all);
  const kept = await fill(all);
  const hasBackup = all.has('backups') && (all.setup === 'server' || all.setup === 'sha256');
  const backUp = () => all.run('a', 'backup', 'create', ...backupOf(all));
  if (hasBackup) {
    await mkdir(all.path('backup'));
    await all.run(undefined, 'backup', 'create-key', all.path('backup-key'));
    await backUp();
  }
  await fillLarge(all, kept);
  // A backup is encrypted, so the large objects would take their full size in a stored example.
  if (hasBackup && !isStored) await backUp();
  const views = all.setup === 'two-sites' ? await addSecondSite(all, kept) : {};
  if (hasBackup) views.restored = await viewBackup(all, kept);
  if (kept.roleArn !== undefined && !isStored) {
    using reader = all.client('a', present(kept.keys.reader, 'the reader'));
    kept.keys.session = await assumeRole(reader, kept.roleArn);
  }
  views.a = await takeView(all, 'a', kept);
  return { isStored, kept, views };
}

/** Stops the first site, and leaves the record in the folder. */
export async function endSetup(all: Deployment, record: Recorded): Promise<void> {
  if (all.has('locks')) await takeLock(all, record.kept);
  await all.stop(...all.nodes);
  await all.write('record.json', JSON.stringify(record));
}
