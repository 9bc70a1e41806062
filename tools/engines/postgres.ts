/** Starts a real PostgreSQL for tests: a primary and a synchronous standby that can take over. */
import { appendFile, cp, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import pg from 'pg';
import { freePort } from './child.ts';
import { installIfPossible } from './debian.ts';
import type { Engine } from './engine.ts';
import { findPostgres, howToInstallPostgres, type LocalPostgres, startLocalPostgres } from './local-postgres.ts';

const isInstalled = () => findPostgres() !== undefined;

/** Installs PostgreSQL if possible. Returns undefined if it is available, otherwise the reason. */
export function whyNoPostgres(): string | undefined {
  return installIfPossible('PostgreSQL', 'postgresql', isInstalled);
}

/** A single server. */
export const postgres: Engine = {
  whyMissing: () => (isInstalled() ? undefined : `PostgreSQL is not installed; ${howToInstallPostgres}.`),
  start: async () => {
    const directory = await mkdtemp(join(tmpdir(), 'copyset-postgres-'));
    const server = await startLocalPostgres({ directory, port: await freePort(5432) });
    const stop = async () => {
      await server.stop();
      await rm(directory, { recursive: true });
    };
    return { options: { catalog: server.url }, stop };
  },
};

export type PostgresPair = {
  readonly primary: LocalPostgres;
  readonly standby: LocalPostgres;
  restartStandby(): Promise<void>;
  /** Promotes the standby while the primary keeps running. */
  promote(): Promise<void>;
  /** Kills the primary and promotes the standby, as Patroni does. */
  failOver(): Promise<void>;
  stop(): Promise<void>;
};

/** Not copied into a standby; see "Making a Non-Exclusive Low-Level Backup" in the manual of PostgreSQL. */
const notInBackup = /^(postmaster\.(pid|opts)|pg_wal\/(?!archive_status$|summaries$).+|pg_replslot\/.+)$/;
const settings = ['fsync=off'];
const standbyName = 'standby';

export async function startPostgresPair(): Promise<PostgresPair> {
  const root = await mkdtemp(join(tmpdir(), 'copyset-postgres-'));
  const [first, second] = [join(root, 'first'), join(root, 'second')];
  const primary = await startLocalPostgres({ directory: first, settings });
  const session = await connect(primary);
  await copyForStandby(session, { from: first, to: second, primary });
  let standby = await startLocalPostgres({ directory: second, settings });
  await session.query(`ALTER SYSTEM SET synchronous_standby_names = '${standbyName}'`);
  await session.query('SELECT pg_reload_conf()');
  await untilSynchronous(session);
  await session.end();
  const promote = async () => {
    const promoting = await connect(standby);
    await promoting.query('SELECT pg_promote()');
    await promoting.end();
  };
  return {
    primary,
    get standby() {
      return standby;
    },
    restartStandby: async () => {
      standby = await startLocalPostgres({ directory: second, port: standby.port, settings });
    },
    promote,
    failOver: async () => {
      await primary.stop('SIGKILL');
      await promote();
    },
    stop: async () => {
      await Promise.all([primary.stop('SIGKILL'), standby.stop('SIGKILL')]);
      await rm(root, { recursive: true });
    },
  };
}

async function connect({ url }: LocalPostgres): Promise<pg.Client> {
  const client = new pg.Client(url);
  client.on('error', () => undefined); // the server was stopped
  await client.connect();
  return client;
}

type Copy = { readonly from: string; readonly to: string; readonly primary: LocalPostgres };

async function copyForStandby(session: pg.Client, { from, to, primary }: Copy): Promise<void> {
  await session.query("SELECT pg_backup_start('standby', true)");
  const data = join(from, 'data');
  await cp(from, to, { recursive: true, filter: (file) => !notInBackup.test(relative(data, file)) });
  const { rows } = await session.query('SELECT labelfile FROM pg_backup_stop(false)');
  await writeFile(join(to, 'data/backup_label'), rows[0].labelfile);
  await writeFile(join(to, 'data/standby.signal'), '');
  const { username, password, port } = new URL(primary.url);
  const source = `host=127.0.0.1 port=${port} user=${username} password=${password} application_name=${standbyName}`;
  await appendFile(join(to, 'data/postgresql.auto.conf'), `primary_conninfo = '${source}'\n`);
}

async function untilSynchronous(session: pg.Client): Promise<void> {
  for (let attempt = 0; attempt < 600; attempt++) {
    const { rows } = await session.query('SELECT sync_state FROM pg_stat_replication');
    if (rows[0]?.sync_state === 'sync') return;
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  throw new Error('the standby did not become synchronous');
}
