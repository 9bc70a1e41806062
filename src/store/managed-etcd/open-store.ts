/** Starts the store of a managed node. It is an ordinary node that gets its catalog and its port from `ManagedNode`. */

import type { CallOptions } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { AccessKey } from '../access/credentials.ts';
import { undefinedIfAway } from '../catalog/lease.ts';
import { leaseCodec, lockKeys } from '../catalog/records/lease.ts';
import { readRecord } from '../catalog/stored.ts';
import { type NodeEnvironment, type NodeOptions, openNode } from '../cluster/open-node.ts';
import { isUncheckedError } from '../kv/checksum.ts';
import { connectRpc } from '../rpc/connect.ts';
import { loadRootKey, readRootKey } from '../startup/directory/root-key.ts';
import { parseAddress } from './addresses.ts';
import { refreshSiteFile } from './follow-site.ts';
import type { ManagedNode } from './managed-node.ts';

/** Waits until the catalog answers and lists this node. Everything that was opened is closed by `stack`. */
export async function openManagedStore(
  stack: AsyncDisposableStack,
  { managed: node, ...options }: NodeOptions & { readonly managed: ManagedNode },
  call: CallOptions,
): ReturnType<typeof openNode> {
  const { name, address } = node.self;
  if ((options.nodeName ?? name) !== name)
    throw new CopysetError('request.invalid', `This node has joined its site as ${name}. Remove the option node-name`);
  let { storeSignal } = node;
  const environment: NodeEnvironment = {
    systemClock,
    connectRpc,
    listenRpc: async (listening) => node.port.listener(listening),
    openDatabase: async () => {
      storeSignal = node.storeSignal;
      pauseAfterDamage(node);
      if (node.file.halted === undefined) await refreshSiteFile(node, call).catch(explainUnreachable);
      if (node.file.halted !== undefined) throw new CopysetError('not_serving', node.file.halted);
      await refuseIfMoved(node, call);
      const kv = await node.openCatalog();
      return { kv, close: () => kv.close() };
    },
  };
  const rootKey = options.rootKey ?? (await storedRootKey(options));
  const identity = { nodeName: name, nodeAddress: parseAddress(address), siteKey: node.siteKey, rootKey };
  const opened = await openNode(stack, { ...options, ...identity }, call, environment).catch(async (error: unknown) => {
    // If the catalog cannot be read now, the first error says more.
    if (isCopysetError(error, 'precondition_failed')) await refuseIfMoved(node, call).catch(undefinedIfAway);
    throw error;
  });
  storeSignal.throwIfAborted();
  await node.update((file) => ({ ...file, format: undefined }));
  const restarted = Promise.withResolvers<CopysetError>();
  const onRestart = () => {
    // A recovery or a removal of the node may leave the store stopped, and its disks must then be free.
    void options.own.kept?.dropAll();
    restarted.resolve(storeSignal.reason);
  };
  storeSignal.addEventListener('abort', onRestart);
  stack.defer(() => storeSignal.removeEventListener('abort', onRestart));
  return {
    ...opened,
    catalog: { ...opened.catalog, failed: Promise.race([opened.catalog.failed, restarted.promise]) },
  };
}

const damagePauseMs = 30_000;

/** With `not_serving`, the node waits and says why on its admin socket. */
function pauseAfterDamage({ damagedStart }: ManagedNode): void {
  if (damagedStart !== undefined && systemClock.monotonicMs() - damagedStart.atMs < damagePauseMs)
    throw new CopysetError('not_serving', `The catalog is damaged: ${damagedStart.reason}`);
}

function explainUnreachable(error: unknown): never {
  // The start of the store is what migrates the catalog, so it must not wait for that.
  if (isCopysetError(error) && isUncheckedError(error.cause)) throw error.cause;
  if (!isCopysetError(error, 'kv.unreachable') || !/certificate/.test(error.message)) throw error;
  const advice = 'After `copyset node rekey`, every node needs the new key and a restart';
  throw new CopysetError('kv.unreachable', `a member of etcd has another site key. ${advice}`, { cause: error });
}

/** With `not_serving`, the process waits instead of ending, and so etcd keeps its quorum. See move-catalog.ts. */
async function refuseIfMoved(node: ManagedNode, call: CallOptions): Promise<void> {
  const movedTo = (await readRecord(await node.catalog(call), leaseCodec, lockKeys.lease, call))?.record.movedTo;
  await node.update((file) => ({ ...file, movedTo }));
  if (movedTo !== undefined) throw new CopysetError('not_serving', describeMove(movedTo));
}

/** Tells the operator of a node what to do after its catalog was moved to this database. */
export function describeMove(movedTo: string): string {
  return (
    `The catalog was moved to ${movedTo}. Set the option catalog to that database, and restart this node. If ` +
    '`copyset catalog migrate` was interrupted, repeat it first.'
  );
}

/** A node never generates a root key at its start, because the other nodes would not have it. */
async function storedRootKey({ own }: NodeOptions): Promise<AccessKey> {
  if ((await readRootKey(own.home)) !== undefined) return await loadRootKey({ ...own, volumes: [] });
  const advice = 'Copy it from another node, or set root-access-key-id and root-secret-key-file';
  throw new CopysetError('not_found', `${own.path}/root-key.json is missing. ${advice}`);
}
