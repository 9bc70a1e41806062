/** Opens the database that the option `catalog` names. Without that option, the catalog is in local SQLite. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { utf8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { readAuthorities } from '../../../base/net/authorities-file.ts';
import { readTextFile } from '../../../base/text/text-file.ts';
import { socketAddress } from '../../../contracts/admin/socket-address.ts';
import type { EtcdTls } from '../../kv/etcd/endpoint.ts';
import type { EtcdKvOptions } from '../../kv/etcd/etcd-kv.ts';
import type { SpaceUsage } from '../../kv/etcd/space.ts';
import type { Kv } from '../../kv/kv.ts';
import { type DatabaseMembers, etcdTimeoutMs } from '../../kv/members.ts';
import type { UncheckedDatabase } from '../../migrations/unchecked/database.ts';

/** A database that several servers can use. */
export type SharedKv = Kv & {
  /** Reports how full the database is, if it has a quota. */
  space?(options: CallOptions): Promise<SpaceUsage | undefined>;
  /** Returns the bytes that were left at the latest measurement, if the database was nearly full then. */
  scarceBytes?(): number | undefined;
  /** Asks the database's servers for their state, which takes as long as a call's timeout if one of them hangs. */
  members?(options: CallOptions): Promise<DatabaseMembers>;
  /**
   * Rejects with `precondition_failed` if a failover would lose commits. Call it only before a catalog is created: a
   * tool such as Patroni stops waiting for a standby that has failed, and the nodes must still start then.
   */
  refuseLossyFailover?(options: CallOptions): Promise<void>;
};

/**
 * Precedes the path of the socket on which `copyset dev --nodes` serves the catalog to its nodes. The option `catalog`
 * does not accept such a URL, because that catalog has only one copy.
 */
export const socketScheme = 'socket:';

/** The arbiter has its own schema or prefix, so that it can share a database with a catalog. */
const places = {
  catalog: { schema: 'copyset', suffix: '' },
  arbiter: { schema: 'copyset_arbiter', suffix: '-arbiter' },
} as const;

type Use = keyof typeof places;

function isPostgres(url: string): boolean {
  return /^postgres(ql)?:\/\//.test(url);
}

/** Opens the database at `url`. Drivers are imported on demand, because loading their libraries delays the start. */
export async function openCatalogAt(url: string, use: Use = 'catalog'): Promise<SharedKv> {
  if (isPostgres(url)) {
    const { openPostgresKv } = await import('../../kv/postgres/postgres-kv.ts');
    return openPostgresKv({ url, schema: places[use].schema });
  }
  if (url.startsWith('etcd://')) {
    const { openEtcdKv } = await import('../../kv/etcd/etcd-kv.ts');
    const { refuseOldMembers } = await import('../../kv/etcd/version.ts');
    const options = await etcdOptions(url, places[use].suffix);
    await refuseOldMembers(options);
    return openEtcdKv(options);
  }
  if (url.startsWith(socketScheme)) return openSocket(url.slice(socketScheme.length));
  throw new CopysetError('request.invalid', `${withoutSecrets(url)}: the catalog is at postgres://… or etcd://…`);
}

/** Opens a database that `openCatalogAt` has refused because its records have no checksums. */
export async function openUncheckedAt(url: string, use: Use = 'catalog'): Promise<UncheckedDatabase> {
  if (isPostgres(url)) {
    const { openUncheckedPostgres } = await import('../../migrations/unchecked/postgres.ts');
    return openUncheckedPostgres(url, places[use].schema);
  }
  const { openUncheckedEtcd } = await import('../../migrations/unchecked/etcd.ts');
  return openUncheckedEtcd(await etcdOptions(url, places[use].suffix));
}

async function openSocket(path: string): Promise<Kv> {
  const { openSocketKv } = await import('../../kv/socket/socket-kv.ts');
  const address = socketAddress(path);
  try {
    const kv = await openSocketKv(address.path);
    return { ...kv, close: () => kv.close().finally(() => address.release()) };
  } catch (error) {
    address.release();
    throw error;
  }
}

/** Removes the user, the password and the parameters from a URL, so that it can appear in messages and files. */
export function withoutSecrets(url: string): string {
  return url.replace(/^([a-z]+:\/\/)[^/]*@/, '$1').replace(/\?.*/s, '');
}

type TlsFiles = { readonly ca: string; readonly certificate: string | null; readonly key: string | null };

function readTls(files: TlsFiles): Promise<EtcdTls> {
  const pem = async (file: string) => utf8(await readTextFile(file));
  const read = async (): Promise<EtcdTls> => ({
    ca: utf8(await readAuthorities(files.ca)),
    ...(files.certificate === null ? {} : { certificate: await pem(files.certificate) }),
    ...(files.key === null ? {} : { key: await pem(files.key) }),
    reread: read,
  });
  return read();
}

/** Parses `etcd://USER:PASSWORD@HOST:PORT,HOST:PORT/PREFIX?ca=FILE&certificate=FILE&key=FILE`. */
export async function etcdOptions(url: string, suffix: string): Promise<EtcdKvOptions> {
  const parts = /^etcd:\/\/(?:([^:@/]*):([^@/]*)@)?([^/?]*)\/?([^?]*)\??(.*)$/s.exec(url) ?? [];
  const [, name, password = '', hosts = '', prefix = '', query = ''] = parts;
  const parameters = new URLSearchParams(query);
  const files = { ca: parameters.get('ca'), certificate: parameters.get('certificate'), key: parameters.get('key') };
  if (files.ca === null && (files.certificate ?? files.key) !== null) {
    throw new CopysetError('request.invalid', 'the URL of etcd has a client certificate but no ca=FILE');
  }
  const tls = files.ca === null ? undefined : await readTls({ ...files, ca: files.ca });
  const user =
    name === undefined ? undefined : { name: decodeURIComponent(name), password: decodeURIComponent(password) };
  return {
    endpoints: hosts.split(','),
    prefix: utf8(`${(suffix === '' ? prefix : prefix.replace(/(?<!\/)\/+$/, '')) || 'copyset'}${suffix}/`),
    callTimeoutMs: etcdTimeoutMs,
    tls,
    user,
  };
}
