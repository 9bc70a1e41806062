/** Finds and verifies the copies of an object, for `object locations` and `object verify`. */

import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import type { BlockAddress } from '../../base/block-address.ts';
import { type BlockName, digestOf, knownNameHash, partitionOf } from '../../base/block-name.ts';
import { isCopysetError } from '../../base/errors.ts';
import type { VersionPath } from '../../clients/admin/contract.ts';
import type { BlockCopies, BlockCopy, BlockPlacement, CopyState } from '../../clients/admin/object-data.ts';
import { type BucketRecord, classOf } from '../../store/catalog/records/bucket.ts';
import type { VersionRecord } from '../../store/catalog/records/version.ts';
import { kindOf } from '../../store/catalog/records/volume-entry.ts';
import { enqueueRepairs, findRepair } from '../../store/catalog/repair-queue.ts';
import { type ClassLayout, copysetOf, domainLevels, holdersOf, printRule } from '../../store/layout/layout.ts';
import { widestLevelOf } from '../../store/layout/spread-tree.ts';
import { walkContent } from '../../store/object/content/manifest.ts';
import { findObject } from '../../store/object/objects.ts';
import { type RegisteredVolume, withVolumeTimeout } from '../../store/replica/volume-registry.ts';
import type { Storage } from '../../store/storage/storage.ts';
import { readWholeBlock } from '../../store/volume/read-block.ts';

export type CopyQuery = CallOptions & {
  /** Whether to read and verify every copy, and to add bad copies to the repair queue. */
  readonly read: boolean;
};

type ObjectBlock = {
  readonly name: BlockAddress['name'];
  readonly holds: 'data' | 'manifest';
  readonly fromByte: number;
  readonly bytes: number;
};

/** Yields manifests first, then the data in order. Throws `not_found` if the object does not exist. */
export async function* objectCopies(
  storage: Storage,
  path: VersionPath,
  query: CopyQuery,
): AsyncGenerator<BlockCopies> {
  const found = await findObject(storage.context, path, { ...query, versionId: path.versionId });
  const { record: version } = found.version;
  const movesTo = await nextRule(storage, found.bucket.record, version, query);
  const manifests: ObjectBlock[] = [];
  const data: ObjectBlock[] = [];
  const onManifest = ({ name }: { name: ObjectBlock['name'] }) =>
    manifests.push({ name, holds: 'manifest', fromByte: 0, bytes: 0 });
  for await (const { ref, at } of walkContent(storage.context.blocks, version, { signal: query.signal, onManifest })) {
    data.push({ name: ref.name, holds: 'data', fromByte: at, bytes: ref.bytes });
  }
  for (const { name, ...content } of [...manifests, ...data]) {
    const address = { name, classId: version.classId, fragment: 0 };
    const copies = await copiesOf(storage, address, query);
    const placement = {
      ...(await placementOf(storage, address, query)),
      ...(movesTo === undefined ? {} : { movesTo }),
    };
    yield { block: name, digest: digestIn(name), ...content, placement, copies };
  }
}

/** Returns the bucket's placement rule if the object has yet to be moved to the bucket's placement class. */
async function nextRule(
  { layouts }: Storage,
  bucket: BucketRecord,
  { classId }: VersionRecord,
  options: CallOptions,
): Promise<string | undefined> {
  if (classId === classOf(bucket)) return undefined;
  const { rule, copies } = await layouts.current(classOf(bucket), options);
  return `${printRule(rule)}, ${copies} copies`;
}

async function placementOf(storage: Storage, address: BlockAddress, options: CallOptions): Promise<BlockPlacement> {
  const layout = await storage.layouts.current(address.classId, options);
  const copyset = copysetOf(layout, address.name);
  const volumes = copyset.flatMap((id) => storage.registry.get(id)?.entry ?? []);
  const repair = await findRepair(storage.repair.kv, address, options);
  return {
    rule: printRule(layout.rule),
    copies: layout.copies,
    partition: partitionOf(address.name),
    spread: domainLevels[widestLevelOf(volumes, copyset.length)] ?? 'volume',
    ...(repair === undefined ? {} : { repairSinceMs: repair.sinceMs }),
  };
}

function digestIn(name: BlockName): BlockCopies['digest'] {
  return { hash: knownNameHash(name), hex: digestOf(name) };
}

async function copiesOf(storage: Storage, address: BlockAddress, query: CopyQuery): Promise<BlockCopy[]> {
  const layout = await storage.layouts.refresh(address.classId, query);
  const copies = await Promise.all(
    holdersOf(layout, address.name).map(async (id) => {
      const registered = storage.registry.get(id);
      const state = await stateOf(storage, { registered, address }, query);
      const kind = registered === undefined ? '' : kindOf(registered.entry);
      const domain = registered?.entry.domain.join('/') ?? '';
      const reason = copysetOf(layout, address.name).includes(id)
        ? reasonFor(kind, layout)
        : 'previous copyset, in use until the data has moved';
      return { volume: id, path: registered?.entry.path ?? '', state, kind, domain, reason };
    }),
  );
  const bad = copies.filter(({ state }) => state === 'damaged' || (state === 'missing' && layout.moving.size === 0));
  const { kv, clock } = storage.repair;
  if (query.read && bad.length > 0)
    await enqueueRepairs(kv, [{ ...address, volumes: bad.map(({ volume }) => volume) }], clock.wallMs(), query);
  return copies;
}

function reasonFor(kind: string, { rule = [] }: ClassLayout): string {
  const term = rule.find((each) => each.kind === kind);
  if (term !== undefined) return `rule ${printRule([term])}`;
  return rule.length === 0 ? 'copyset of the partition' : 'copyset of the partition; the rule does not cover this copy';
}

type Copy = { readonly registered: RegisteredVolume | undefined; readonly address: BlockAddress };

async function stateOf(storage: Storage, { registered, address }: Copy, query: CopyQuery): Promise<CopyState> {
  if (registered?.volume === undefined || registered.isOffline) return 'unreachable';
  const { volume } = registered;
  const ask = async (call: CallOptions): Promise<CopyState> => {
    if (!query.read) return (await volume.stat(address, call)) === undefined ? 'missing' : 'present';
    await readWholeBlock(volume, address, call);
    return 'good';
  };
  try {
    return await withVolumeTimeout(storage.repair.clock, query, ask);
  } catch (error) {
    if (isCopysetError(error, 'block.damaged')) return 'damaged';
    if (isCopysetError(error, 'block.missing')) return 'missing';
    throwIfAborted(query.signal);
    return 'unreachable';
  }
}
