/**
 * Reads the catalog of a member that has no quorum. `--force-new-cluster` makes such a member answer, but rewrites its
 * log, so it runs on a copy of the folder.
 */
import { constants } from 'node:fs';
import { cp } from 'node:fs/promises';
import { join } from 'node:path';
import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { systemRandom } from '../../../base/random.ts';
import type { Kv } from '../../kv/kv.ts';
import { nodeCredentials } from '../../startup/site/authority.ts';
import { openSiteCatalog } from '../../startup/site/site-catalog.ts';
import { newSiteKey } from '../../startup/site/site-key.ts';
import { freePort } from '../addresses.ts';
import { runEtcd } from '../etcd-process.ts';
import { untilAnswering } from '../found-cluster.ts';
import type { ManagedNode } from '../managed-node.ts';

const loopback = '127.0.0.1';
const folder = 'member-copy';
/** etcd reads its whole file before it answers. This is enough for a full quota at 3 MiB/s. */
const startTimeoutMs = 60 * 60_000;

/** The member must be stopped. `workDir` is an empty directory with room for the member's folder. */
export async function withMemberCopy<T>(
  { node, workDir }: { readonly node: ManagedNode; readonly workDir: string },
  use: (kv: Kv) => Promise<T>,
  call: CallOptions,
): Promise<T> {
  const { program, log, file } = node;
  const original = join(node.directory, present(file.member, 'the member').folder);
  const copying = cp(original, join(workDir, folder), { recursive: true, mode: constants.COPYFILE_FICLONE });
  await copying.catch((cause: Error) => {
    throw new CopysetError('disk.io', `cannot copy ${original}: ${cause.message}`, { cause });
  });
  const clientPort = await freePort(loopback);
  const peerPort = await freePort(loopback, [clientPort]);
  const self = { name: file.self.name, client: `${loopback}:${clientPort}`, peer: `${loopback}:${peerPort}` };
  // The copy has the ids of the original. With an authority of its own, it cannot disturb members that return.
  const tls = await nodeCredentials(newSiteKey(systemRandom), [loopback]);
  const host = { program, log, self, tls, directory: workDir, bindHost: loopback };
  // The copy has no peers, so it need not wait long before it elects itself.
  const flags = ['--force-new-cluster', '--heartbeat-interval=20', '--election-timeout=100'];
  await using stack = new AsyncDisposableStack();
  const etcd = stack.adopt(await runEtcd({ ...host, folder, flags }), (running) => running.stop());
  await untilAnswering(etcd, host, { signal: call.signal, timeoutMs: startTimeoutMs });
  const kv = await openSiteCatalog({ cluster: file.cluster, voters: () => [self.client], tls });
  stack.defer(() => kv.close());
  return await use(kv);
}
