/** Checks that the root key is not a well-known one that other machines can use. */
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import type { Diagnosis } from '../../../contracts/admin/diagnosis.ts';
import { keyOfDirectory } from '../../../contracts/admin/root-key-file.ts';
import type { ServerOptions } from '../../../server/running-server.ts';
import { wellKnownKeyIssue } from '../../../server/well-known-key.ts';

export async function checkRootKey(options: ServerOptions, status: StoreStatus | undefined): Promise<Diagnosis[]> {
  const issues = status === undefined ? [await predictIssue(options)] : status.issues;
  const found = issues.find((each) => each?.code === 'root_key.well_known');
  return found === undefined ? [] : [{ check: 'key', state: 'warning', code: found.code, message: found.message }];
}

async function predictIssue(options: ServerOptions) {
  // The check of the disks reports a data directory that cannot be read.
  const stored = () => keyOfDirectory(options.directory).catch(() => undefined);
  const key = options.rootKey ?? (await stored()) ?? options.peerSettings?.firstRootKey;
  // Unless it is told otherwise, a node listens on the network that leads to its catalog.
  const nodeHost = options.catalog && (URL.parse(options.catalog)?.hostname || options.listen.host);
  return key && wellKnownKeyIssue(key, options, { nodeHost });
}
