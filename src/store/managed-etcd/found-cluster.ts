/** Creates a cluster of one member. Only `node init` and `catalog replace-etcd` may do that. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { CallOptions } from '../../base/async/abort.ts';
import { hex } from '../../base/bytes.ts';
import { deadline, systemClock } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { systemRandom } from '../../base/random.ts';
import { Endpoint, generated } from '../kv/etcd/endpoint.ts';
import { KV } from '../kv/etcd/generated/rpc_pb.js';
import { etcdTimeoutMs } from '../kv/members.ts';
import type { OwnMember } from '../startup/site/site-file.ts';
import { type EtcdHost, type EtcdProcess, newMemberFolder, runEtcd } from './etcd-process.ts';

export type FoundedCluster = Pick<EtcdProcess, 'stop'> & { readonly cluster: string; readonly member: OwnMember };

const startTimeoutMs = 120_000;
const retryMs = 50;

/** Resolves when the new, empty cluster answers at `host.self.client`. The caller stops it. No file names it yet. */
export async function foundCluster(host: EtcdHost, call: CallOptions): Promise<FoundedCluster> {
  const folder = newMemberFolder();
  const flags = [
    `--initial-cluster=${host.self.name}=https://${host.self.peer}`,
    // With the same token and address, a second cluster would get the id of the first one.
    `--initial-cluster-token=${hex(systemRandom.bytes(16))}`,
  ];
  const etcd = await runEtcd({ ...host, folder, flags });
  try {
    const { cluster, id } = await untilAnswering(etcd, host, call);
    return { cluster, member: { id, folder }, stop: () => etcd.stop() };
  } catch (error) {
    await etcd.stop();
    await rm(join(host.directory, folder), { recursive: true, force: true });
    throw error;
  }
}

/**
 * Waits until a member answers a linearizable read, and returns its ids. Rejects if it ends, or after `timeoutMs`,
 * which is two minutes by default.
 */
export async function untilAnswering(
  etcd: EtcdProcess,
  { self, tls }: Pick<EtcdHost, 'self' | 'tls'>,
  { timeoutMs = startTimeoutMs, signal }: CallOptions & { readonly timeoutMs?: number },
): Promise<{ readonly cluster: string; readonly id: string }> {
  using limit = deadline(systemClock, timeoutMs, `starting etcd at ${self.client}`, { signal });
  void etcd.exited.then(({ lastWords }) =>
    limit.abort(new CopysetError('precondition_failed', `etcd did not start: ${lastWords}`)),
  );
  const endpoint = new Endpoint(self.client, { tls, clock: systemClock, callTimeoutMs: etcdTimeoutMs });
  using _ = { [Symbol.dispose]: () => endpoint.close() };
  for (;;) {
    try {
      const { header } = await endpoint.call(generated(KV.method.range), { key: Uint8Array.of(0) }, limit);
      if (header !== undefined) return { cluster: header.clusterId.toString(16), id: header.memberId.toString(16) };
    } catch (error) {
      if (!isCopysetError(error, 'kv.unreachable', 'timeout')) throw error;
    }
    await systemClock.sleep(retryMs, limit);
  }
}
