/** Verifies the copy of the catalog in a volume. An increment does not read what it builds on, so this must. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { isCopysetError } from '../../../base/errors.ts';
import type { Listing, Repository } from '../repository.ts';

/** Reads both files of each listed snapshot and of its segments, and returns those that are damaged or missing. */
export async function findDamagedFiles(repository: Repository, listed: Listing, call: CallOptions): Promise<string[]> {
  const damaged = [...listed.damaged];
  const names = listed.snapshots.flatMap(({ id, segments }) => [
    `snapshots/${id}`,
    ...segments.map((segment) => `catalog/${segment}`),
  ]);
  for (const name of new Set(names)) {
    try {
      damaged.push(...(await repository.documents.read(name, { ...call, checksAll: true })).damaged);
    } catch (error) {
      if (!isCopysetError(error, 'disk.io')) throw error;
      damaged.push(name);
    }
  }
  return damaged;
}
