/** Helpers for tests that start a store on an old copy of its catalog. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import type { ServedNode } from '../cluster/served-site.ts';

/** With these options, garbage is deleted within a second. */
export const eagerCollection = ['--collect-period', '100ms', '--keep-deleted', '0s'];

export const run = promisify(execFile);

/** Dumps the database at `url` with PostgreSQL's own tool. The returned function restores the dump into a database. */
export async function dumpPostgres(url: string, folder: string): Promise<(into: string) => Promise<unknown>> {
  const file = join(folder, 'dump.sql');
  await run('pg_dump', ['--clean', '--if-exists', '--file', file, url]);
  return (into) => run('psql', ['--single-transaction', '--set=ON_ERROR_STOP=1', '--file', file, into]);
}

export function put({ client }: ServedNode, key: string): Promise<string> {
  return client.put('models', key, Buffer.from(`content of ${key}`));
}

/** Checks that the bucket has exactly these objects, and that the volumes have their blocks. */
export async function expectObjects({ client, directory }: ServedNode, keys: readonly string[]): Promise<void> {
  expect((await client.list('models')).map(({ key }) => key)).toEqual(keys);
  for (const key of keys) {
    expect((await client.get('models', key))?.body.toString()).toBe(`content of ${key}`);
    const blocks = await Array.fromAsync(connectAdmin(directory).verifyObject({ bucket: 'models', key }));
    expect(new Set(blocks.flatMap(({ copies }) => copies.map(({ state }) => state)))).toEqual(new Set(['good']));
  }
}

export async function countCopies(node: ServedNode): Promise<number> {
  return (await node.status()).volumes.reduce((sum, { blocks }) => sum + (blocks ?? 0), 0);
}
