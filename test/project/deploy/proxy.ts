/** nginx or HAProxy with the configuration of `copyset balancer`, in front of these servers. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { S3Client } from '@aws-sdk/client-s3';
import { flagOf } from '../../../src/base/config/option.ts';
import { resolveOptions } from '../../../src/base/config/resolve.ts';
import { settingNames } from '../../../src/clients/balancer/balancer.ts';
import { haproxy } from '../../../src/clients/balancer/haproxy.ts';
import { nginx } from '../../../src/clients/balancer/nginx.ts';
import { balancerOptions } from '../../../src/clients/balancer/options.ts';
import { poolOf } from '../../../src/clients/balancer/pool.ts';
import { freePort, hasEnded } from '../../../tools/engines/child.ts';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import { S3Client as PlainClient } from '../../support/client.ts';
import { copyset, type DevProcess, startDev } from '../../support/dev-process.ts';
import { testCertificate } from '../../support/test-certificate.ts';

export const proxyNames = ['nginx', 'haproxy'] as const;
export type ProxyName = (typeof proxyNames)[number];

/** Installs the proxies if possible. Returns undefined if they are available, otherwise the reason. */
export function whyNoProxies(): string | undefined {
  return installIfPossible('nginx', 'nginx-light') ?? installIfPossible('haproxy', 'haproxy');
}

export type Upstream = {
  readonly endpoint: string;
  readonly metrics: string;
  readonly name?: string;
  readonly weight?: number;
  readonly isDrained?: boolean;
};
type Given = Partial<Record<(typeof settingNames)[number], string>>;
type Credentials = { readonly accessKeyId: string; readonly secretAccessKey: string };
export type ProxyOptions = {
  /** For its files; may be shared by several proxies. */
  readonly folder: string;
  readonly servers: readonly Upstream[];
  readonly settings?: Given;
  /** Whether clients use plain HTTP instead of TLS. */
  readonly isPlain?: boolean;
  /** A configuration that `copyset balancer` has written for the port, in place of one for `servers`. */
  readonly write?: (listen: string) => Promise<string>;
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

/** Creates a key that can only read the admin API, and returns the beginning of a command that runs with it. */
export async function withReadOnlyKey(directory: string): Promise<string[]> {
  const { out } = await copyset('key', 'create', 'balancer', '--admin', 'read-only', '--dir', directory);
  const { accessKeyId, secretAccessKey } = JSON.parse(out) as Credentials;
  return ['env', `AWS_ACCESS_KEY_ID=${accessKeyId}`, `AWS_SECRET_ACCESS_KEY=${secretAccessKey}`];
}

/** The number of GetObject requests that the server with this metrics listener has answered. */
export async function countReads(metrics: string): Promise<number> {
  const text = await (await fetch(`${metrics}/metrics`)).text();
  const counts = text.matchAll(/^copyset_s3_requests_total\{.*GetObject.*\} (\d+)$/gm);
  return counts.reduce((sum, [, count]) => sum + Number(count), 0);
}

export class RunningProxy implements AsyncDisposable {
  readonly endpoint: string;
  /** The command line that keeps the configuration of this proxy up to date, without the store to ask. */
  readonly watchCommand: readonly string[];
  readonly #process: ChildProcess;

  private constructor(endpoint: string, process: ChildProcess, watchCommand: readonly string[]) {
    this.endpoint = endpoint;
    this.#process = process;
    this.watchCommand = watchCommand;
  }

  static async start(name: ProxyName, options: ProxyOptions): Promise<RunningProxy> {
    const port = await freePort();
    const folder = await mkdtemp(join(options.folder, `${name}-`));
    const [file, balancerCert] = [join(folder, 'copyset.conf'), join(folder, 'copyset.pem')];
    const tls = { balancerCert, balancerKey: `${balancerCert}.key` };
    await writeFile(tls.balancerCert, testCertificate.cert);
    await writeFile(tls.balancerKey, testCertificate.key);
    const given = { balancerListen: `127.0.0.1:${port}`, ...(options.isPlain ? {} : tls), ...options.settings };
    await writeFile(file, await (options.write?.(given.balancerListen) ?? configure(name, given, options)));
    const child = name === 'nginx' ? await startNginx(folder, file) : startHaproxy(file);
    while (!(await isListening(port))) {
      if (hasEnded(child)) throw new Error(`${name} has not started`);
      await wait(50);
    }
    const flags = Object.entries(given).flatMap(([option, value]) => [
      flagOf(balancerOptions, option as keyof typeof balancerOptions),
      value,
    ]);
    const reload = `kill -${name === 'nginx' ? 'HUP' : 'USR2'} ${child.pid}`;
    const watchCommand = ['balancer', name, ...flags, '--watch', '--file', file, '--reload', reload];
    return new RunningProxy(
      options.isPlain ? `http://127.0.0.1:${port}` : `https://localhost:${port}`,
      child,
      watchCommand,
    );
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

async function configure(name: ProxyName, given: Given, { servers }: ProxyOptions): Promise<string> {
  const nodes = servers.map(
    ({ endpoint, metrics, name, weight = 100, isDrained = false }, at) =>
      ({
        name: name ?? `node${at + 1}`,
        isLeaving: isDrained,
        backend: { endpoint, metrics, weight },
      }) as const,
  );
  return { nginx, haproxy }[name].render(await poolOf(nodes), resolveOptions(balancerOptions, settingNames, { given }));
}

async function startNginx(folder: string, file: string): Promise<ChildProcess> {
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'];
  const settings = paths.map((name) => `${name}_temp_path ${folder}/${name};`).join('\n');
  const user = process.getuid?.() === 0 ? 'user root;' : '';
  const main = `${user} pid ${folder}/nginx.pid; daemon off; error_log stderr crit; events {}
    http { access_log off; ${settings} include ${file}; }`;
  await writeFile(join(folder, 'nginx.conf'), main);
  return spawn('nginx', ['-e', 'stderr', '-p', folder, '-c', join(folder, 'nginx.conf')], { stdio: 'inherit' });
}

/** With a master process, as under systemd, so that it can be reloaded. */
function startHaproxy(file: string): ChildProcess {
  return spawn('haproxy', ['-W', '-db', '-q', '-f', file], { stdio: 'inherit' });
}
