/**
 * Nodes prove to each other that they know the site's secret. It is derived from the store's data key, which every
 * valid root key can decrypt. So a site needs no certificates. A new root key brings a new data key, and with it a new
 * secret, so the first node starts with it only while no other one runs.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { hex } from '../../base/bytes.ts';
import { deriveKey } from '../../base/encryption/cipher.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Random } from '../../base/random.ts';
import { refuseUnexpandedSecret } from '../../contracts/options/unexpanded.ts';
import { hasTwoRootKeys, openDataKey, readDataKey, replacesDataKey, rootKeyIdOf } from '../access/data-key.ts';
import type { LeaseOptions } from '../catalog/lease.ts';
import { checkRunning, findRunningNodes, readSiteState } from '../catalog/nodes.ts';
import { dataKeyKey } from '../catalog/records/data-key.ts';
import { nodeKeys } from '../catalog/records/lease.ts';

export type ClusterKeys = {
  /** Undefined if the root key cannot decrypt it. */
  readonly dataKey: Uint8Array | undefined;
  readonly secret: Uint8Array;
};

type KeyOptions = Omit<LeaseOptions, 'keys'> & { readonly random: Random; readonly rootSecret: string };

/** Call this while the catalog is locked. Rejects if running nodes have a root key that does not go with this one. */
export async function openClusterKeys(options: KeyOptions, call: CallOptions): Promise<ClusterKeys> {
  const { kv, rootSecret } = options;
  if ((await kv.get(dataKeyKey, call)) === undefined) refuseUnexpandedSecret(rootSecret);
  if (await replacesDataKey(kv, rootSecret, call)) await refuseRunningNodes(options, call);
  const { nodes } = await readSiteState(kv, call);
  const differing = nodes.filter(({ isLive, heartbeat }) => isLive && heartbeat.rootKeyId !== rootKeyIdOf(rootSecret));
  const isReplacement = (await hasTwoRootKeys(kv, call)) && (await readDataKey(kv, rootSecret, call)) !== undefined;
  for (const { name } of isReplacement ? [] : differing) {
    if (!(await checkRunning({ ...options, keys: nodeKeys(name) }, call))) continue;
    const advice = 'Give all nodes the same root-access-key-id and root-secret-key-file';
    throw new CopysetError('request.invalid', `Node ${name} runs with another root key. ${advice}`);
  }
  const keepsOldRootKey = isReplacement && differing.length > 0;
  const dataKey = await openDataKey(options, rootSecret, { ...call, keepsOldRootKey });
  return { dataKey, secret: nodeSecretOf(dataKey ?? rootSecret) };
}

/**
 * A node that ran with the new root key and the old data key would give the new root key to a thief of the old one, for
 * example in a backup. This also ends the leases of crashed nodes, so a paused one cannot write with the old data key
 * when it continues.
 */
async function refuseRunningNodes(options: KeyOptions, call: CallOptions): Promise<void> {
  const names = (await findRunningNodes(options, call)).map(({ name }) => name);
  if (names.length === 0) return;
  throw new CopysetError(
    'precondition_failed',
    `The new root key cannot be used while these nodes run with the old one: ${names.join(', ')}. ` +
      'Stop all nodes of the site, and then start them with the new root key',
  );
}

/** The root key's secret takes the place of a data key that it cannot decrypt. */
export function nodeSecretOf(dataKey: Uint8Array | string): Uint8Array {
  return deriveKey(typeof dataKey === 'string' ? dataKey : hex(dataKey), 'copyset site secret v1');
}
