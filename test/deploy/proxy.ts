/** nginx or HAProxy with the configuration of deploy/proxy, in front of these servers. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { S3Client } from '@aws-sdk/client-s3';
import { freePort } from '../../tools/engines/child.ts';
import { S3Client as PlainClient } from '../support/client.ts';
import { type DevProcess, startDev } from '../support/dev-process.ts';
import { testCertificate } from '../support/test-certificate.ts';

export const proxyNames = ['nginx', 'haproxy'] as const;
export type ProxyName = (typeof proxyNames)[number];

type Addresses = { readonly endpoint: string; readonly metrics: string };
type Credentials = { readonly accessKeyId: string; readonly secretAccessKey: string };
export type ProxyOptions = {
  /** For its files; may be shared by several proxies. */
  readonly folder: string;
  /** One or two. */
  readonly servers: readonly Addresses[];
  /** Replaces the section `backend` in the configuration of HAProxy. */
  readonly backend?: string;
};

/** Starts a store of its own that has the same root key as all others, and an empty bucket named `bucket`. */
export async function startUpstream(directory: string, ...args: readonly string[]): Promise<DevProcess> {
  await writeFile(`${directory}.secret`, 'the-secret-of-the-proxies', { mode: 0o600 });
  const key = ['--root-access-key-id', 'PROXIES', '--root-secret-key-file', `${directory}.secret`];
  const dev = await startDev(directory, '--volumes', '1', ...key, ...args);
  using client = new PlainClient(dev.ready);
  await client.createBucket('bucket');
  return dev;
}

/** Trusts the certificate of the tests. */
export function tlsClient(endpoint: string, credentials: Credentials, maxAttempts: number): S3Client {
  return new S3Client({
    endpoint,
    region: 'us-east-1',
    forcePathStyle: true,
    credentials,
    maxAttempts,
    requestHandler: { httpsAgent: { ca: testCertificate.cert, maxSockets: 64 } },
    expectContinueHeader: false, // with it, the SDK ignores httpsAgent
  });
}

export class RunningProxy implements AsyncDisposable {
  readonly endpoint: string;
  readonly #process: ChildProcess;

  private constructor(endpoint: string, process: ChildProcess) {
    this.endpoint = endpoint;
    this.#process = process;
  }

  static async start(name: ProxyName, options: ProxyOptions): Promise<RunningProxy> {
    const port = await freePort();
    const folder = join(options.folder, name);
    await mkdir(join(folder, 'logs'), { recursive: true });
    await writeFile(join(folder, 'copyset.crt'), testCertificate.cert);
    await writeFile(join(folder, 'copyset.key'), testCertificate.key);
    await writeFile(join(folder, 'copyset.pem'), testCertificate.cert + testCertificate.key);
    const start = { nginx: startNginx, haproxy: startHaproxy }[name];
    const child = await start(folder, port, options);
    while (!(await isListening(port))) await wait(50);
    return new RunningProxy(`https://localhost:${port}`, child);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const exited = once(this.#process, 'exit');
    this.#process.kill('SIGTERM');
    await exited;
  }
}

async function isListening(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1');
  try {
    await once(socket, 'connect');
    return true;
  } catch {
    return false; // not yet
  } finally {
    socket.destroy();
  }
}

type Start = (folder: string, port: number, options: ProxyOptions) => Promise<ChildProcess>;

/** The configuration with the addresses and files of this test. */
async function configure(file: string, ...[folder, port, options]: Parameters<Start>): Promise<string> {
  let text = await readFile(new URL(`../../deploy/proxy/${file}`, import.meta.url), 'utf8');
  if (options.backend !== undefined) text = text.replace(/^backend .*/ms, options.backend);
  for (const [at, { endpoint, metrics }] of options.servers.entries()) {
    text = text
      .replaceAll(
        `10.0.0.${at + 1}:9000 check port 9101`,
        `${new URL(endpoint).host} check port ${new URL(metrics).port}`,
      )
      .replaceAll(`10.0.0.${at + 1}:9000`, new URL(endpoint).host);
  }
  return text
    .replaceAll(/^ *server .*10\.0\.0\..*\n/gm, '') // not started
    .replace(':443 ssl', `127.0.0.1:${port} ssl`)
    .replace('listen 443 ssl', `listen 127.0.0.1:${port} ssl`)
    .replaceAll(/\/etc\/(nginx|haproxy)\//g, `${folder}/`);
}

const startNginx: Start = async (folder, port, options) => {
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'];
  const settings = paths.map((name) => `${name}_temp_path ${folder}/${name};`).join('\n');
  const main = `pid ${folder}/nginx.pid; daemon off; error_log stderr crit; events {}
    http { access_log off; ${settings} ${await configure('nginx.conf', folder, port, options)} }`;
  await writeFile(join(folder, 'nginx.conf'), main);
  return spawn('nginx', ['-e', 'stderr', '-p', folder, '-c', join(folder, 'nginx.conf')], { stdio: 'inherit' });
};

const startHaproxy: Start = async (folder, port, options) => {
  await writeFile(join(folder, 'haproxy.cfg'), await configure('haproxy.cfg', folder, port, options));
  return spawn('haproxy', ['-db', '-q', '-f', join(folder, 'haproxy.cfg')], { stdio: 'inherit' });
};
