/**
 * The example of a whole installation: the site `east`, whose three nodes run their own etcd and sign their own
 * certificates, the single server `west`, an edge, and a backup of `east`. Later versions compare the stored examples
 * with `objects`, so do not change those.
 */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { cp, mkdir, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { createRepo, uploadFiles } from '@huggingface/hub';
import { connectAdmin } from '../../../../src/clients/admin/client.ts';
import { whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { runHere } from '../../../store/managed-etcd/managed-site.ts';
import { S3Client } from '../../../support/client.ts';
import { CopysetProgram } from '../../../support/dev-process.ts';
import { until } from '../../../support/until.ts';
import { patternOf } from '../small-store.ts';

export const nodes = ['a', 'b', 'c'] as const;
const members = [...nodes, 'west', 'edge'] as const;
type Member = (typeof members)[number];

type Key = { readonly accessKeyId: string; readonly secretAccessKey: string };
/** The example's clients use these credentials. */
type Credentials = { readonly root: Key; readonly reader: Key; readonly edge: Key; readonly hubToken: string };

export const objects = [
  { bucket: 'copies', key: 'small', seed: 1, bytes: 1_000 },
  { bucket: 'copies', key: 'large', seed: 2, bytes: 100_000 },
  { bucket: 'copies', key: 'encrypted', seed: 3, bytes: 70_000 },
  { bucket: 'coded', key: 'small', seed: 4, bytes: 1_000 },
  { bucket: 'coded', key: 'large', seed: 5, bytes: 200_000 },
  { bucket: 'coded', key: 'encrypted', seed: 6, bytes: 5_000 },
  { bucket: 'standby', key: 'small', seed: 7, bytes: 1_000 },
] as const;
/** It is written after `west` has stopped, so it waits in the log of its bucket. */
export const pending = { bucket: 'copies', key: 'pending', seed: 8, bytes: 1_000 };
export const hubFile = { repo: 'team/model', path: 'config.json', text: '{"layers":2}' };

/** Runs a command that must succeed, and returns its last line. */
export async function run<Result>(...args: readonly string[]): Promise<Result> {
  const { code, out, err } = await runHere(...args, '--json');
  if (code !== 0) throw new Error(`\`copyset ${args.join(' ')}\` ended with ${code}: ${out}${err}`);
  return JSON.parse(out.trim().split('\n').at(-1) || '{}') as Result;
}

export function credentialsIn(folder: string): Credentials {
  return JSON.parse(readFileSync(join(folder, 'credentials.json'), 'utf8')) as Credentials;
}

/** The members store each other's addresses, so they have a part of the loopback network that no other test uses. */
export function addressOf(member: Member, port = 19_000): string {
  return `127.30.0.${members.indexOf(member) + 1}:${port}`;
}

export class Sites {
  readonly #folder: string;
  readonly #running = new Map<Member, CopysetProgram>();
  readonly #lock = createServer();

  private constructor(folder: string) {
    this.#folder = folder;
  }

  /** Waits until no other run on this machine uses the addresses. */
  static async in(folder: string): Promise<Sites> {
    const sites = new Sites(folder);
    const lock = () =>
      once(sites.#lock.listen('\0copyset-example'), 'listening').then(
        () => true,
        () => false,
      );
    await until('the addresses of the example', lock, { withinMs: 600_000 });
    return sites;
  }

  path(name: string): string {
    return join(this.#folder, name);
  }

  run<Result>(member: Member, ...args: readonly string[]): Promise<Result> {
    return run(...args, '--dir', this.path(member));
  }

  status(member: Member) {
    return connectAdmin(this.path(member)).status();
  }

  client(member: Member, key: Key): S3Client {
    if (member === 'west' || member === 'edge')
      return new S3Client({ ...key, endpoint: `http://${addressOf(member)}` });
    const ca = readFileSync(this.path(`${member}/tls/authority.pem`), 'utf8');
    return new S3Client({ ...key, endpoint: `https://${addressOf(member)}`, ca });
  }

  async start(member: Member, ...flags: readonly string[]): Promise<void> {
    const serve = ['serve', '--site-listen', addressOf(member, 19_002), '--master-key-file', this.path('master-key')];
    const own = ['--dir', this.path(member), '--listen', addressOf(member), '--metrics-listen', '127.0.0.1:0'];
    const command = member === 'edge' ? ['edge', 'serve'] : serve;
    const program = new CopysetProgram([...command, ...own, '--json', '--threads', '0', ...flags]);
    this.#running.set(member, program);
    await program.printed('\n');
  }

  async stop(member: Member, signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    this.#running.get(member)?.signal(signal);
    await this.#running.get(member)?.ended;
  }

  /** SIGTERM makes the nodes wait for their etcd, so that the files no longer change afterwards. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(members.map((member) => this.stop(member)));
    this.#lock.close();
  }
}

/** Returns the root key. */
async function connect(sites: Sites): Promise<Key> {
  const flags = (node: Member) => ['--node-name', node, '--listen', addressOf(node), '--volumes', '2', '--no-start'];
  const first = await sites.run<Key & { invitation: string }>('a', 'node', 'init', '--tls', 'site', ...flags('a'));
  await Promise.all([sites.start('a'), sites.start('west', '--volumes', '3')]);
  for (const node of ['b', 'c'] as const) {
    await sites.run(node, 'node', 'join', first.invitation, ...flags(node));
    await sites.start(node);
  }
  await until(
    'a site that survives the loss of a node',
    async () => {
      const { survives, isRebalancing } = await sites.status('a');
      return survives?.nodesForWrites === 1 && !isRebalancing;
    },
    { withinMs: 180_000 },
  );
  const { invitation } = await sites.run<{ invitation: string }>('a', 'site', 'invite', 'west', '--as', 'east');
  await sites.run('west', 'site', 'join', invitation);
  return { accessKeyId: first.accessKeyId, secretAccessKey: first.secretAccessKey };
}

async function fill(sites: Sites, client: S3Client): Promise<void> {
  for (const bucket of ['copies', 'coded', 'standby']) {
    await sites.run('a', 'bucket', 'create', bucket, ...(bucket === 'coded' ? ['--erasure', '3+3'] : []));
    const mode = bucket === 'standby' ? ['--standby', 'west'] : [];
    await sites.run('a', 'bucket', 'replicate', bucket, '--sites', 'east,west', ...mode);
  }
  await client.enableVersioning('copies');
  for (const bucket of ['copies', 'coded']) {
    await client.put(bucket, 'deleted', patternOf({ seed: 0, bytes: 100 }));
    await client.delete(bucket, 'deleted');
  }
  for (const object of objects) {
    const headers = object.key === 'encrypted' ? [['x-amz-server-side-encryption', 'AES256'] as const] : [];
    const target = `/${object.bucket}/${object.key}`;
    const { status, body } = await client.ask({ method: 'PUT', target, body: patternOf(object), headers });
    if (status !== 200) throw new Error(`${target} was not written: ${body.toString()}`);
    await sites.run('a', 'wait', `s3:/${target}`, '--sites', '2');
  }
}

/** Returns a token that reads the repository. */
async function addRepository(sites: Sites): Promise<string> {
  await sites.run('west', 'bucket', 'create', 'hub');
  const { token } = await sites.run<{ token: string }>('west', 'hub', 'token', 'hub');
  const target = { hubUrl: `http://${addressOf('west')}/_hf/hub`, accessToken: token, repo: hubFile.repo };
  await createRepo(target);
  await uploadFiles({ ...target, files: [{ path: hubFile.path, content: new Blob([hubFile.text]) }] });
  return token;
}

async function addEdge(sites: Sites): Promise<Key> {
  const edge = await sites.run<Key & { token: string }>('a', 'edge', 'add', 'paris', '--buckets', 'copies');
  await sites.start('edge', '--token', edge.token, '--budget', '1GiB');
  await sites.run('edge', 'warmup', 's3://copies/large', '--pin');
  return edge;
}

export async function makeSites(folder: string, backup: string): Promise<void> {
  const missing = whyNoEtcd();
  if (missing !== undefined) throw new Error(missing);
  for (const path of [folder, join(backup, 'repository')]) await mkdir(path, { recursive: true });
  await using sites = await Sites.in(folder);
  await run('encryption', 'create-master-key', sites.path('master-key'));
  const root = await connect(sites);
  using client = sites.client('a', root);
  const reader = await connectAdmin(sites.path('a')).createKey({
    name: 'reader',
    policy: JSON.stringify({
      Version: '2012-10-17',
      Statement: [{ Effect: 'Allow', Action: 's3:GetObject', Resource: '*' }],
    }),
  });
  await fill(sites, client);
  const credentials: Credentials = { root, reader, edge: await addEdge(sites), hubToken: await addRepository(sites) };
  await writeFile(sites.path('credentials.json'), JSON.stringify(credentials));

  await run('backup', 'create-key', join(backup, 'key'));
  const backUp = () =>
    sites.run('a', 'backup', 'create', join(backup, 'repository'), '--backup-key-file', join(backup, 'key'));
  await backUp();
  await sites.stop('west');
  await client.put(pending.bucket, pending.key, patternOf(pending));
  await backUp();
  for (const name of ['master-key', 'credentials.json']) await cp(sites.path(name), join(backup, name));
}
