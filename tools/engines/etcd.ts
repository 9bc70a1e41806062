/** Starts a real etcd for tests: a single member on the loopback address, with its own temporary folder. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { buildEtcd } from '../../deploy/etcd/build.ts';
import { freePort, kill, sendSignal } from './child.ts';
import type { Engine } from './engine.ts';

export type RunningEtcd = {
  /** `host:port` for clients. */
  readonly endpoint: string;
  /** Its `--data-dir`. */
  readonly folder: string;
  /** SIGSTOP makes it hang, SIGCONT continues it. */
  signal(signal: NodeJS.Signals): void;
  /** Kills the process and starts another one with the same data, and with the same options if none are given. */
  restart(...options: readonly string[]): Promise<void>;
  stop(): Promise<void>;
};

const readyWithinMs = 20_000;
const pollMs = 50;

export const etcd: Engine = {
  whyMissing: whyNoEtcd,
  start: async () => {
    const server = await startEtcdAt(await freePort(2379), [`--quota-backend-bytes=${8 * 2 ** 30}`]);
    return { options: { catalog: `etcd://${server.endpoint}/copyset` }, stop: () => server.stop() };
  },
};

/**
 * Builds the etcd of the packages if necessary, and puts it first in this process's PATH. Returns undefined if it is
 * available, otherwise the reason. In CI, a failed build throws, because the run would otherwise pass without its
 * tests.
 */
export function whyNoEtcd(): string | undefined {
  try {
    const entry = `${join(buildEtcd(), 'bin')}:`;
    if (!process.env.PATH?.startsWith(entry)) process.env.PATH = entry + process.env.PATH;
    return undefined;
  } catch (error) {
    if (process.env.CI !== undefined) throw error;
    return `etcd could not be built. ${(error as Error).message.trim().split('\n').at(-1)}`;
  }
}

export async function startEtcd(...options: readonly string[]): Promise<RunningEtcd> {
  return startEtcdAt(await freePort(), options);
}

async function startEtcdAt(client: number, options: readonly string[]): Promise<RunningEtcd> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-etcd-'));
  const peer = await freePort();
  let current = options;
  let child = await launch(folder, client, peer, current);
  return {
    endpoint: `127.0.0.1:${client}`,
    folder: join(folder, 'data'),
    signal: (signal) => sendSignal(child, signal),
    restart: async (...changed) => {
      await kill(child);
      if (changed.length > 0) current = changed;
      child = await launch(folder, client, peer, current);
    },
    stop: async () => {
      await kill(child);
      await rm(folder, { recursive: true });
    },
  };
}

/** Adds a member on the loopback address, and resolves when it works. Returns the function that stops it. */
export async function addEtcdMember({ endpoint }: RunningEtcd, name: string): Promise<() => Promise<void>> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-etcd-'));
  const [client, peer] = [await freePort(), await freePort()];
  const body = JSON.stringify({ peerURLs: [`http://127.0.0.1:${peer}`] });
  type Added = { readonly members?: readonly { readonly name?: string; readonly peerURLs: readonly string[] }[] };
  let added: Added = {};
  // etcd refuses a new member until the others have been connected for five seconds.
  for (let attempt = 0; added.members === undefined; attempt++) {
    if (attempt === 300) throw new Error(`etcd refused a new member: ${JSON.stringify(added)}`);
    await new Promise((resolve) => setTimeout(resolve, 2 * pollMs));
    added = (await (await fetch(`http://${endpoint}/v3/cluster/member/add`, { method: 'POST', body })).json()) as Added;
  }
  const cluster = added.members.map((member) => `${member.name ?? name}=${member.peerURLs[0]}`).join();
  const options = [`--name=${name}`, `--initial-cluster=${cluster}`, '--initial-cluster-state=existing'];
  const child = await launch(folder, client, peer, options);
  return async () => {
    await kill(child);
    await rm(folder, { recursive: true });
  };
}

export type EtcdLogin = { readonly name: string; readonly password: string };

/** Creates users who may use the keys that begin with `prefix`, and from then on requires a login. */
export async function requireLogin(
  { endpoint }: Pick<RunningEtcd, 'endpoint'>,
  users: readonly EtcdLogin[],
  prefix: string,
): Promise<void> {
  const ask = async (what: string, body: object) => {
    const answer = await fetch(`http://${endpoint}/v3/auth/${what}`, { method: 'POST', body: JSON.stringify(body) });
    if (!answer.ok) throw new Error(`etcd refused ${what}: ${await answer.text()}`);
  };
  const end = prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);
  const perm = { permType: 'READWRITE', key: btoa(prefix), range_end: btoa(end) };
  await ask('user/add', { name: 'root', password: 'root' });
  await ask('user/grant', { user: 'root', role: 'root' });
  await ask('role/add', { name: 'writer' });
  await ask('role/grant', { name: 'writer', perm });
  for (const user of users) {
    await ask('user/add', user);
    await ask('user/grant', { user: user.name, role: 'writer' });
  }
  await ask('enable', {});
}

async function launch(folder: string, client: number, peer: number, options: readonly string[]): Promise<ChildProcess> {
  const isSecure = options.some((option) => option.startsWith('--cert-file'));
  const clientUrl = `${isSecure ? 'https' : 'http'}://127.0.0.1:${client}`;
  const peerUrl = `http://127.0.0.1:${peer}`;
  const args = ['--name=one', `--data-dir=${folder}/data`, `--initial-cluster=one=${peerUrl}`, '--logger=zap'];
  args.push(`--listen-client-urls=${clientUrl}`, `--advertise-client-urls=${clientUrl}`);
  args.push(`--listen-peer-urls=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`);
  args.push(...options);
  const child = spawn('etcd', args, { stdio: 'ignore' });
  try {
    await waitUntilReady(child, () => (isSecure ? askSecurely : ask)(`${clientUrl}/health`, options));
    return child;
  } catch (error) {
    await kill(child);
    throw error;
  }
}

async function ask(url: string): Promise<string> {
  return (await fetch(url)).text();
}

/** With the certificate of the server, in case it asks for one. */
async function askSecurely(url: string, options: readonly string[]): Promise<string> {
  const read = (name: string) => readFile(options.find((option) => option.startsWith(name))?.slice(name.length) ?? '');
  const [cert, key] = [await read('--cert-file='), await read('--key-file=')];
  const request = get(url, { cert, key, rejectUnauthorized: false });
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  return text(response);
}

export async function waitUntilReady(child: ChildProcess, askHealth: () => Promise<string>): Promise<void> {
  for (const start = performance.now(); performance.now() < start + readyWithinMs;) {
    if (child.exitCode !== null) throw new Error(`etcd ended with exit code ${child.exitCode}`);
    const answer = await askHealth().catch(() => '');
    if (answer.includes('"true"')) return;
    await new Promise((resolve) => setTimeout(resolve, pollMs));
  }
  throw new Error(`etcd was not ready within ${readyWithinMs} ms`);
}
