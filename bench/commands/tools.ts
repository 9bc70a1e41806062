/** The command lines of each tool, and how one is run and timed. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { testCertificate } from '../../test/support/test-certificate.ts';
import { bucket, type HttpEndpoint } from '../load/endpoint.ts';
import type { Store } from '../transfers/stores.ts';

type Words = readonly string[];

/** A location is a local path if it begins with a slash, and otherwise a key or a prefix in the bucket. */
export type Tool = {
  readonly name: string;
  readonly program: Words;
  readonly environment: Readonly<Record<string, string>>;
  readonly store: Store;
  readonly listBuckets: Words;
  readonly list: (folder: string) => Words;
  readonly du: (folder: string) => Words;
  readonly cat: (key: string) => Words;
  /** Copies a folder to a new place. */
  readonly copy: (from: string, to: string) => Words;
  readonly sync: (from: string, to: string) => Words;
  /** Copies a folder of MinIO through this machine. */
  readonly import?: (from: string, to: string) => Words;
};

const url = (location: string) => (location.startsWith('/') ? location : `s3://${bucket}/${location}`);

function endpointOf({ endpoints }: Store): HttpEndpoint & { readonly url: string } {
  const endpoint = endpoints[0] as HttpEndpoint;
  return { ...endpoint, url: `${endpoint.isTls ? 'https' : 'http'}://${endpoint.host}:${endpoint.port}` };
}

/**
 * Returns the variables with which any tool reaches the store. `home` gets the certificates of all `trusted` stores.
 */
export async function environmentFor(store: Store, home: string, trusted: readonly Store[]) {
  const { url, accessKeyId, secretAccessKey, isTls } = endpointOf(store);
  const certificates = join(home, 'certificates.pem');
  await mkdir(home, { recursive: true });
  await writeFile(certificates, trusted.map((each) => endpointOf(each).ca ?? testCertificate.cert).join('\n'));
  return {
    PATH: process.env.PATH ?? '',
    HOME: home,
    AWS_ENDPOINT_URL: url,
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
    AWS_REGION: 'us-east-1',
    AWS_EC2_METADATA_DISABLED: 'true',
    ...(isTls && { AWS_CA_BUNDLE: certificates, SSL_CERT_FILE: certificates, NODE_EXTRA_CA_CERTS: certificates }),
  };
}

type Start = Pick<Tool, 'program' | 'environment' | 'store'>;

export async function copyset(start: Start, minio: Store | undefined): Promise<Tool> {
  const source = minio && endpointOf(minio);
  const file = join(start.environment.HOME ?? '', 'minio-key');
  await writeFile(file, `aws_access_key_id=${source?.accessKeyId}\naws_secret_access_key=${source?.secretAccessKey}\n`);
  const flags = ['--from-endpoint', source?.url ?? '', '--from-credentials', file];
  return {
    ...start,
    name: 'copyset',
    listBuckets: ['ls'],
    list: (folder) => ['ls', '-r', url(folder)],
    du: (folder) => ['du', url(folder)],
    cat: (key) => ['cat', url(key)],
    copy: (from, to) => ['cp', '-r', url(from), url(to)],
    sync: (from, to) => ['sync', url(from), url(to)],
    ...(source && { import: (from, to) => ['import', url(from), url(to), ...flags] }),
  };
}

export function mc(start: Start): Tool {
  const { url, accessKeyId, secretAccessKey } = endpointOf(start.store);
  const host = url.replace('//', `//${accessKeyId}:${secretAccessKey}@`);
  const at = (location: string, alias = 'one') =>
    location.startsWith('/') ? location : `${alias}/${bucket}/${location}`;
  return {
    ...start,
    name: 'mc',
    environment: { ...start.environment, MC_HOST_one: host, MC_HOST_other: host },
    listBuckets: ['ls', 'one'],
    list: (folder) => ['ls', '-r', at(folder)],
    du: (folder) => ['du', at(folder)],
    cat: (key) => ['cat', at(key)],
    copy: (from, to) => ['cp', '-q', '-r', at(from), at(to)],
    sync: (from, to) => ['mirror', '-q', at(from), at(to)],
    // Within one alias, the server would make the copies.
    import: (from, to) => ['mirror', '-q', at(from), at(to, 'other')],
  };
}

export function s5cmd(start: Start): Tool {
  const all = (folder: string) => (folder.startsWith('/') ? folder : `${url(folder)}*`);
  return {
    ...start,
    name: 's5cmd',
    program: [...start.program, '--endpoint-url', endpointOf(start.store).url],
    listBuckets: ['ls'],
    list: (folder) => ['ls', all(folder)],
    du: (folder) => ['du', all(folder)],
    cat: (key) => ['cat', url(key)],
    copy: (from, to) => ['cp', all(from), url(to)],
    sync: (from, to) => ['sync', all(from), url(to)],
  };
}

export type Output = { readonly seconds: number; readonly bytes: number; readonly lines: number };

/** Runs a command, whose output goes to a pipe. Rejects if it fails. Lines are counted only if there are few bytes. */
export async function time(
  { program, environment }: Pick<Tool, 'program' | 'environment'>,
  args: Words,
): Promise<Output> {
  const [file = '', ...first] = program;
  const startedMs = performance.now();
  const child = spawn(file, [...first, ...args], { env: environment, stdio: ['ignore', 'pipe', 'pipe'] });
  const kept: Buffer[] = [];
  let bytes = 0;
  child.stdout.on('data', (piece: Buffer) => {
    bytes += piece.byteLength;
    if (bytes < 2 ** 24) kept.push(piece);
  });
  const [[code], errors] = await Promise.all([once(child, 'close'), text(child.stderr)]);
  const seconds = (performance.now() - startedMs) / 1000;
  if (code !== 0) throw new Error(`${[file, ...args].join(' ')} has failed: ${errors.slice(-2000)}`);
  return { seconds, bytes, lines: Buffer.concat(kept).toString('latin1').split('\n').length - 1 };
}
