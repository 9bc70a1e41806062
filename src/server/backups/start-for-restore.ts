/**
 * Starts the server into which a whole store is restored. The original may be running on the same machine, and the
 * operator may have copied its configuration. So this server listens on free ports of the loopback interface, has no
 * cache tiers and no schedule, and does not start at all if a volume or the catalog belongs to another store.
 */
import { join } from 'node:path';
import { resolveOptions } from '../../base/config/resolve.ts';
import type { SnapshotChoice } from '../../contracts/admin/backup-service.ts';
import { type Location, readRepository } from '../../features/backup/service/repositories.ts';
import { hasData } from '../../features/backup/service/restore-store.ts';
import { chooseSnapshot } from '../../features/backup/service/snapshots.ts';
import type { AccessKey } from '../../store/access/credentials.ts';
import { refuseOtherStores } from '../../store/offline/check-store.ts';
import { makeDirectoryFor, refuseOtherFileOwner } from '../../store/startup/directory/file-owner.ts';
import { replacePrivateFile } from '../../store/startup/secret-files.ts';
import { type ServerValues, serverOptionNames, serverTable } from '../options/table.ts';
import type { RunningServer } from '../running-server.ts';
import { serverOptions } from '../server-options.ts';
import { startServer } from '../start.ts';

/** `keyFlags` are the flags with which later starts find the restored root key, if they need any. */
type Started = { readonly server: RunningServer; readonly keyFlags: readonly string[] };

/** No volume is given up during a restore. */
const forRestore: Partial<ServerValues> = { listen: { host: '127.0.0.1', port: 0 }, threads: 0, lostAfterMs: 600_000 };

/** Nothing is created if the URL, the key or the choice of the snapshot is wrong. */
export async function startForRestore(
  request: Location & SnapshotChoice,
  values: Partial<ServerValues>,
): Promise<Started> {
  const { snapshot } = await readRepository(request, (repository) => chooseSnapshot(repository, request, {}));
  const defaults = { ...values, ...forRestore };
  const options = await serverOptions(resolveOptions(serverTable, serverOptionNames, { defaults }));
  await refuseOtherFileOwner(options.directory);
  await refuseOtherStores(options, snapshot.storeId, hasData);
  const { account } = snapshot;
  if (options.rootKey !== undefined || options.catalog === undefined || account === undefined)
    return { server: await startServer(options), keyFlags: [] };
  const rootKey = { accessKeyId: account.rootKeyId, secretAccessKey: account.rootSecret };
  const keyFlags = await saveForNodes(options.directory, rootKey);
  return { server: await startServer({ ...options, rootKey }), keyFlags };
}

/** The nodes of a site read the root key only from their configuration, so its secret needs a file of its own. */
async function saveForNodes(directory: string, { accessKeyId, secretAccessKey }: AccessKey): Promise<string[]> {
  await makeDirectoryFor(directory, undefined);
  await replacePrivateFile(directory, 'root-secret-key', `${secretAccessKey}\n`);
  return [`--root-access-key-id=${accessKeyId}`, '--root-secret-key-file', join(directory, 'root-secret-key')];
}
