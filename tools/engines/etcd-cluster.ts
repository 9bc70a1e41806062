/** Starts three members of etcd for tests, each on a loopback address of its own. That needs Linux. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { freePorts, kill } from './child.ts';
import { installIfPossible } from './debian.ts';
import { waitUntilReady, whyNoEtcd } from './etcd.ts';

export type EtcdMember = {
  readonly host: string;
  /** `host:port` for clients. */
  readonly endpoint: string;
  /** Its `--data-dir`. */
  readonly folder: string;
  kill(): Promise<void>;
  /** SIGSTOP makes it hang, SIGCONT continues it. */
  signal(signal: NodeJS.Signals): void;
  /** Starts the member again, with its own data. */
  start(): Promise<void>;
  /** Removes the member through another one, and adds it again without data. */
  replace(other: EtcdMember): Promise<void>;
  /**
   * Makes the member a cluster of its own at the same address. After `snapshot` it has another cluster id, and after
   * `force-new-cluster` the same one. `start` undoes this.
   */
  restoreAlone(how: 'snapshot' | 'force-new-cluster'): Promise<void>;
};

export type EtcdCluster = AsyncDisposable & { readonly members: readonly [EtcdMember, EtcdMember, EtcdMember] };

const run = promisify(execFile);

/** Installs etcd and etcdctl if possible. Returns undefined if the cluster can be started, otherwise the reason. */
export function whyNoEtcdCluster(): string | undefined {
  if (process.platform !== 'linux') return 'only Linux has several loopback addresses';
  return whyNoEtcd() ?? installIfPossible('etcdctl', 'etcd-client');
}

/** The members are called `db1` to `db3`, and listen at 127.0.0.11 to 127.0.0.13. */
export async function startEtcdCluster(): Promise<EtcdCluster> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-etcd-'));
  const [client, peer] = await freePorts(2);
  const places = [1, 2, 3].map((at) => {
    const host = `127.0.0.1${at}`;
    return { name: `db${at}`, host, endpoint: `${host}:${client}`, peerUrl: `http://${host}:${peer}` };
  });
  const cluster = places.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
  const members = places.map((place) => memberAt(place, cluster, join(folder, place.name)));
  const stop = async () => {
    await Promise.all(members.map((member) => member.kill()));
    await rm(folder, { recursive: true });
  };
  try {
    await Promise.all(members.map((member) => member.start()));
  } catch (error) {
    await stop();
    throw error;
  }
  return { members: members as [EtcdMember, EtcdMember, EtcdMember], [Symbol.asyncDispose]: stop };
}

type Place = Pick<EtcdMember, 'host' | 'endpoint'> & { readonly name: string; readonly peerUrl: string };

function memberAt({ name, host, endpoint, peerUrl }: Place, cluster: string, data: string): EtcdMember {
  let child: ChildProcess | undefined;
  const identity = [`--name=${name}`, `--initial-advertise-peer-urls=${peerUrl}`];
  const stop = async () => child && (await kill(child));
  const launch = async (...options: readonly string[]) => {
    await stop();
    const clients = [`--listen-client-urls=http://${endpoint}`, `--advertise-client-urls=http://${endpoint}`];
    child = spawn('etcd', [...identity, ...clients, `--initial-cluster=${cluster}`, ...options], { stdio: 'ignore' });
    await waitUntilReady(child, async () => (await fetch(`http://${endpoint}/health`)).text());
  };
  const restoreAlone: EtcdMember['restoreAlone'] = async (how) => {
    const [copy, snapshot] = [`${data}-copy`, `${data}.snapshot`];
    if (how === 'snapshot') await run('etcdctl', [`--endpoints=${endpoint}`, 'snapshot', 'save', snapshot]);
    await stop();
    await rm(copy, { recursive: true, force: true });
    if (how === 'snapshot')
      await run('etcdutl', [
        'snapshot',
        'restore',
        snapshot,
        ...identity,
        `--initial-cluster=${name}=${peerUrl}`,
        `--data-dir=${copy}`,
      ]);
    else await run('cp', ['-a', data, copy]);
    // The other members would disturb a copy that has their cluster id, so it does not listen for them.
    const apart = `--listen-peer-urls=${peerUrl.replace('127.0.0.', '127.0.1.')}`;
    await launch(`--data-dir=${copy}`, apart, ...(how === 'snapshot' ? [] : ['--force-new-cluster']));
  };
  const start = () => launch(`--data-dir=${data}`, `--listen-peer-urls=${peerUrl}`);
  const replace: EtcdMember['replace'] = async (other) => {
    const member = (...args: readonly string[]) => run('etcdctl', [`--endpoints=${other.endpoint}`, 'member', ...args]);
    const [, id = ''] = new RegExp(`^(\\w+), started, ${name},`, 'm').exec((await member('list')).stdout) ?? [];
    await stop();
    await whenAccepted(() => member('remove', id));
    await rm(data, { recursive: true });
    await whenAccepted(() => member('add', name, `--peer-urls=${peerUrl}`));
    await launch(`--data-dir=${data}`, `--listen-peer-urls=${peerUrl}`, '--initial-cluster-state=existing');
  };
  const signal = (name: NodeJS.Signals) => void child?.kill(name);
  return { host, endpoint, folder: data, kill: stop, signal, start, replace, restoreAlone };
}

/** etcd refuses to change its members while it elects a leader. */
async function whenAccepted(change: () => Promise<unknown>): Promise<unknown> {
  for (let attemptsLeft = 20; ; attemptsLeft--) {
    try {
      return await change();
    } catch (error) {
      if (attemptsLeft === 0) throw error;
      await sleep(1_000);
    }
  }
}
