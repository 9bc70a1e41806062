/** Opens the catalog in a site's own etcd. */
import { utf8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { memberChangesKey } from '../../catalog/records/lease.ts';
import { memberChangesCodec } from '../../catalog/records/member-changes.ts';
import { verifiedValue } from '../../kv/checksum.ts';
import { type Endpoint, type EtcdTls, generated } from '../../kv/etcd/endpoint.ts';
import { type EtcdKv, openEtcdKv } from '../../kv/etcd/etcd-kv.ts';
import { KV } from '../../kv/etcd/generated/rpc_pb.js';
import type { ManagedCluster } from '../../kv/etcd/survey.ts';
import { KeySpace } from '../../kv/etcd/transaction.ts';
import { etcdTimeoutMs } from '../../kv/members.ts';
import type { UncheckedDatabase } from '../../migrations/unchecked/database.ts';
import { openUncheckedEtcd } from '../../migrations/unchecked/etcd.ts';
import { nodeCredentials } from './authority.ts';
import { readSiteFile } from './site-file.ts';
import { readSiteKey } from './site-key.ts';

export type SiteCatalogOptions = ManagedCluster & { readonly tls: EtcdTls };

const prefix = utf8('copyset/');

/** Rejects with `kv.unreachable` or `timeout` if no voter answers. */
export function openSiteCatalog({ tls, ...managed }: SiteCatalogOptions): Promise<EtcdKv> {
  return openEtcdKv({
    endpoints: managed.voters(),
    managed,
    prefix,
    callTimeoutMs: etcdTimeoutMs,
    tls,
  });
}

/** Opens the catalog for a command, with the key and the voters that a node's data directory has. */
export async function openCatalogOfNode(directory: string): Promise<EtcdKv> {
  const { cluster, voters, changeCount } = await readSiteFile(directory);
  const tls = await nodeCredentials(await readSiteKey(directory), []);
  const checkSoleVoter = (endpoint: Endpoint) => refuseOldCopy(endpoint, changeCount);
  return openSiteCatalog({ cluster, voters: () => voters, checkSoleVoter, tls });
}

/** Works like `openCatalogOfNode` for a catalog whose records have no checksums. */
export async function openUncheckedOfNode(directory: string): Promise<UncheckedDatabase> {
  const { cluster, voters } = await readSiteFile(directory);
  const tls = await nodeCredentials(await readSiteKey(directory), []);
  return openUncheckedEtcd({ endpoints: voters, managed: { cluster, voters: () => voters }, prefix, tls });
}

/**
 * A machine that starts from a copy of the time when it was the sole voter has the cluster's id and a quorum of its
 * own. It has counted fewer changes of members than `changeCount` in site.json, and is refused with `kv.unreachable`.
 */
export async function refuseOldCopy(endpoint: Endpoint, changeCount = 0): Promise<void> {
  if (changeCount === 0) return;
  const key = new KeySpace(prefix).inside(memberChangesKey);
  const { kvs } = await endpoint.call(generated(KV.method.range), { key }, { needsLeader: true });
  if (kvs.some(({ value }) => memberChangesCodec.decode(verifiedValue(key, value)).count >= changeCount)) return;
  const details = { member: 'old_copy' };
  throw new CopysetError('kv.unreachable', `etcd at ${endpoint.address} was started from an old copy`, { details });
}
