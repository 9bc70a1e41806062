/** Asks each server in the URL of PostgreSQL for its role. This needs no privileges. */
import pg from 'pg';
import { type DatabaseMember, type DatabaseMembers, hostOf } from '../members.ts';
import { currentInstance } from './schema.ts';
import { type Session, serverName, serverUrls } from './session.ts';

type Role = { readonly is_standby: boolean; readonly instance: string };

const timeoutMs = 2_000;

const roleColumns = `pg_is_in_recovery() AS is_standby, ${currentInstance} AS instance`;

/** `session` is connected to the primary. */
export async function surveyServers(url: string, session: Session): Promise<DatabaseMembers> {
  const text = `SELECT ${roleColumns}, current_setting('synchronous_standby_names') <> '' AS is_synchronous`;
  const [row] = await session.read<Role & { readonly is_synchronous: boolean }>({ text });
  const primary = row as NonNullable<typeof row>;
  const describe = async (serverUrl: string): Promise<DatabaseMember> => {
    const address = serverName(serverUrl);
    const role = address === session.server ? primary : await askRole(serverUrl);
    const isPrimary = role?.instance === primary.instance;
    const isOwn = isPrimary || role?.is_standby === true;
    const state = role === undefined ? 'down' : isOwn ? 'up' : 'foreign';
    const counts = address === session.server || (primary.is_synchronous && !isPrimary);
    return { name: address, address, hosts: [hostOf(address)], state, counts, isInUrl: true };
  };
  const members = await Promise.all([...new Set(serverUrls(url))].map(describe));
  return { engine: 'PostgreSQL', members, needed: 1, redundancy: primary.is_synchronous ? 'unknown' : 'none' };
}

/** Returns undefined if the server cannot be used, whatever the reason is. */
async function askRole(url: string): Promise<Role | undefined> {
  const client = new pg.Client({ connectionString: url, connectionTimeoutMillis: timeoutMs, query_timeout: timeoutMs });
  // The event can be ignored, because the query rejects with the same problem.
  client.on('error', () => undefined);
  try {
    await client.connect();
    return (await client.query<Role>(`SELECT ${roleColumns}`)).rows[0];
  } catch {
    return undefined;
  } finally {
    // A server that hangs would delay the end.
    void client.end().catch(() => undefined);
  }
}
