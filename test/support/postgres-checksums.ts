import { execFileSync } from 'node:child_process';
import { realpath } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { findPostgres, startLocalPostgres } from '../../tools/engines/local-postgres.ts';

/** Creates a database for `startLocalPostgres` without checksums of pages, which is the default before version 18. */
export async function createWithoutChecksums(directory: string): Promise<void> {
  await (await startLocalPostgres({ directory })).stop();
  const program = join(dirname(await realpath(findPostgres()?.initdb ?? '')), 'pg_checksums');
  execFileSync(program, ['--disable', '--no-sync', join(directory, 'data')]);
}
