/**
 * The catalog's databases on machines of their own. Those with three machines choose a new leader without help from the
 * test.
 */
import { realpathSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { installIfPossible } from '../../../../tools/engines/debian.ts';
import { whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { findPostgres } from '../../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../../tools/engines/postgres.ts';
import { pythonToolOnDebian } from '../../../api/s3/stock-clients/python-tool.ts';
import { until } from '../../../support/until.ts';
import type { AnyMachine } from './machine.ts';

export type Database<M = AnyMachine> = {
  /** For the option `catalog`. */
  readonly url: string;
  readonly machines: readonly M[];
  /** Waits until the database would survive the failure of its leader, and returns the leader's machine. */
  leader(): Promise<M>;
  /** Starts the database's programs on a machine where they were killed. */
  restart(machine: AnyMachine): void;
};

export type DatabaseKind = {
  readonly name: string;
  /** Installs the programs if possible. Returns undefined if they are available, otherwise the reason. */
  whyMissing(): string | undefined | Promise<string | undefined>;
  /** Returns before the database answers. */
  start<M extends AnyMachine>(network: { add(name: string): Promise<M> }): Promise<Database<M>>;
};

/** Three members with default settings. */
export const etcdMembers = {
  name: 'etcd',
  whyMissing: whyNoEtcd,
  start: async (network) => {
    const machines = await Promise.all(['db1', 'db2', 'db3'].map((name) => network.add(name)));
    const restart = (machine: AnyMachine) => launchEtcd(machine, machines);
    machines.forEach(restart);
    const url = `etcd://${machines.map(({ address }) => `${address}:2379`).join()}/copyset`;
    return { url, machines, restart, leader: () => waitForLeader(machines, etcdLeader) };
  },
} satisfies DatabaseKind;

/** A primary and a synchronous standby under Patroni, which keeps its own state in an etcd on the third machine. */
export const patroniPair: DatabaseKind = {
  name: 'PostgreSQL',
  whyMissing: () => whyNoPostgres() ?? whyNoEtcd() ?? whyNoPatroni(),
  start: async (network) => {
    const tool = await installPatroni();
    if ('missing' in tool) throw new Error(tool.missing);
    const launchPatroni = (machine: AnyMachine) =>
      machine.launch([...asUser, tool.python, '-m', 'patroni', join(machine.local, 'patroni.yaml')]);
    const pair = await Promise.all(['db1', 'db2'].map((name) => network.add(name)));
    const witness = await network.add('db3');
    launchEtcd(witness, [witness]);
    await waitForLeader([witness], etcdLeader);
    for (const machine of pair)
      await writeFile(join(machine.files, 'patroni.yaml'), JSON.stringify(patroniSettings(machine, witness)));
    pair.forEach(launchPatroni);
    const hosts = pair.map(({ address }) => `${address}:5432`).join();
    const url = `postgres://${login.username}:${login.password}@${hosts}/postgres`;
    const machines = [...pair, witness];
    return { url, machines, restart: launchPatroni, leader: () => waitForLeader(pair, patroniLeader) };
  },
};

/** Starts an etcd of one member on the machine. Returns its URL before it answers. */
export function launchSingleEtcd(machine: AnyMachine): string {
  launchEtcd(machine, [machine]);
  return `etcd://${machine.address}:2379/copyset`;
}

/** Starts a PostgreSQL without a standby on the machine. Returns its URL before it answers. */
export function launchSinglePostgres(machine: AnyMachine): string {
  const { initdb = '', postgres = '' } = findPostgres() ?? {};
  const script = `"$1" --no-sync -U copyset -A trust "$3" &&
    printf 'host %s all all trust\\n' all replication >> "$3/pg_hba.conf" &&
    exec "$2" -D "$3" -h 0.0.0.0 -k ''`;
  machine.launch([...asUser, 'sh', '-c', script, 'sh', initdb, postgres, join(machine.local, 'postgres')]);
  return `postgres://copyset@${machine.address}:5432/postgres`;
}

export function launchEtcd(machine: AnyMachine, members: readonly AnyMachine[], directory = 'etcd'): void {
  const [clients, peers] = [`http://${machine.address}:2379`, `http://${machine.address}:2380`];
  const cluster = members.map(({ name, address }) => `${name}=http://${address}:2380`).join();
  machine.launch([
    ...['etcd', `--name=${machine.name}`, `--data-dir=${machine.local}/${directory}`, `--initial-cluster=${cluster}`],
    ...[`--listen-client-urls=${clients}`, `--advertise-client-urls=${clients}`, '--logger=zap'],
    ...[`--listen-peer-urls=${peers}`, `--initial-advertise-peer-urls=${peers}`],
  ]);
}

/** PostgreSQL refuses to run as root, so it runs in a user namespace under another user id. */
export const asUser = ['unshare', '--user', '--map-user=65534', '--map-group=65534', 'env', 'LC_ALL=C'];

/**
 * Debian's package provides only the dependencies, because in its version 3.0.2 a primary that was paused can take the
 * lock from its successor, whose commits are then lost. Recent versions do not accept our short `ttl`.
 */
const installPatroni = () => pythonToolOnDebian('patroni', ['patroni==3.1.0']);

async function whyNoPatroni(): Promise<string | undefined> {
  const missing = installIfPossible('patroni', 'patroni');
  if (missing !== undefined) return missing;
  const tool = await installPatroni();
  return 'missing' in tool ? tool.missing : undefined;
}

const login = { username: 'copyset', password: 'catalog-secret' };

/** Patroni promotes the standby `ttl` seconds after the primary's last sign of life. Its default is 30 s. */
function patroniSettings({ name, address, local }: AnyMachine, witness: AnyMachine): object {
  return {
    scope: 'copyset',
    name,
    restapi: { listen: `${address}:8008`, connect_address: `${address}:8008` },
    etcd3: { hosts: [`${witness.address}:2379`] },
    watchdog: { mode: 'off' },
    bootstrap: {
      dcs: { ttl: 6, loop_wait: 1, retry_timeout: 2, synchronous_mode: true, postgresql: { use_pg_rewind: true } },
      initdb: ['no-sync', 'data-checksums'],
    },
    postgresql: {
      listen: '0.0.0.0:5432',
      connect_address: `${address}:5432`,
      bin_dir: dirname(realpathSync(findPostgres()?.postgres ?? '')),
      data_dir: join(local, 'postgres'),
      pgpass: join(local, 'pgpass'),
      authentication: { superuser: login, replication: { ...login, username: 'replicator' } },
      parameters: { unix_socket_directories: '', shared_buffers: '32MB' },
      pg_hba: ['host all all all md5', 'host replication all all md5'],
      basebackup: [{ checkpoint: 'fast' }, 'no-sync'],
    },
  };
}

/** Returns the leader's position if all members answer and agree, and otherwise -1. */
type FindLeader = (members: readonly AnyMachine[]) => Promise<number>;

async function waitForLeader<M extends AnyMachine>(members: readonly M[], find: FindLeader): Promise<M> {
  let leader: M | undefined;
  const isFound = async () => {
    leader = members[await find(members)];
    return leader !== undefined;
  };
  await until('a leader', isFound, { withinMs: 180_000 }).catch((cause: unknown) => {
    const logs = members.map(({ name, log = '' }) => `${name}:\n${log.slice(-3_000)}`);
    throw new Error(`the database has no leader\n${logs.join('\n')}`, { cause });
  });
  return leader as M;
}

async function etcdLeader(members: readonly AnyMachine[]): Promise<number> {
  type Status = { readonly leader?: string; readonly header?: { readonly member_id: string } };
  const request = { method: 'POST', body: '{}' };
  const statuses = await Promise.all(members.map((each) => ask<Status>(each, '2379/v3/maintenance/status', request)));
  const [leader, ...others] = new Set(statuses.map((status) => status?.leader));
  if (leader === undefined || others.length > 0) return -1;
  return statuses.findIndex((status) => status?.header?.member_id === leader);
}

/** Patroni promotes only a standby that it has recorded as synchronous. */
async function patroniLeader(members: readonly AnyMachine[]): Promise<number> {
  type Status = {
    readonly sync_standby?: boolean;
    readonly replication?: readonly { readonly sync_state: string }[];
  };
  const statuses = await Promise.all(members.map((each) => ask<Status>(each, '8008/patroni')));
  if (!statuses.some((status) => status?.sync_standby === true)) return -1;
  return statuses.findIndex((status) => status?.replication?.[0]?.sync_state === 'sync');
}

/** Returns undefined if there is no answer. */
function ask<T>({ address }: AnyMachine, portAndPath: string, request: RequestInit = {}): Promise<T | undefined> {
  return fetch(`http://${address}:${portAndPath}`, { ...request, signal: AbortSignal.timeout(2_000) })
    .then((response) => response.json() as T)
    .catch(() => undefined);
}
