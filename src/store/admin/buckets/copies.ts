/** Finds and verifies the copies or fragments of an object, for `object locations` and `object verify`. */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { giveAtEnd } from '../../../base/memory/block-memory.ts';
import type { VersionPath } from '../../../contracts/admin/contract.ts';
import type { BlockCopies, BlockCopy, BlockPlacement, CopyState } from '../../../contracts/admin/object-data.ts';
import type { BlockAddress } from '../../../contracts/storage/block-address.ts';
import { digestOf, partitionOf } from '../../../contracts/storage/block-name.ts';
import { codeOfClass, printCode } from '../../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { classFor } from '../../catalog/bucket-classes.ts';
import type { BucketRecord } from '../../catalog/records/bucket.ts';
import type { VersionRecord } from '../../catalog/records/version.ts';
import { kindOf } from '../../catalog/records/volume-entry.ts';
import { enqueueRepairs, findRepair } from '../../catalog/repair-queue.ts';
import { type ClassLayout, copysetOf, domainLevels, holdersOf, printRule } from '../../layout/layout.ts';
import { widestLevelOf } from '../../layout/spread-tree.ts';
import { walkContent } from '../../object/content/manifest.ts';
import { findObject } from '../../object/objects.ts';
import { rebuildFragments } from '../../replica/coded/check-block.ts';
import { codeOf, fragmentBytes } from '../../replica/coded/fragments.ts';
import { wanted } from '../../replica/core/wanted.ts';
import { type RegisteredVolume, withVolumeTimeout } from '../../replica/volume-registry.ts';
import type { Storage } from '../../startup/storage.ts';
import { readWholeBlock } from '../../volume/read-block.ts';
import type { SealedBlock } from '../../volume/stored-form.ts';
import { printPlacement } from './bucket-placement.ts';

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

type SizedBlock = Pick<BlockAddress, 'name' | 'classId'> & { readonly bytes: number };

/** Yields manifests first, then the data in order. Throws `not_found` if the object does not exist. */
export async function* objectCopies(
  storage: Storage,
  path: VersionPath,
  query: CopyQuery,
): AsyncGenerator<BlockCopies> {
  const found = await findObject(storage.context, path, { ...query, versionId: path.versionId });
  const { record: version } = found.version;
  const movesTo = await nextRule(storage, found.bucket.record, version, query);
  for await (const { name, ...content } of blocksOf(storage, version, query)) {
    const block = { name, classId: version.classId, bytes: content.bytes };
    const copies = await copiesOf(storage, block, query);
    const placement = {
      ...(await placementOf(storage, block, query)),
      ...(movesTo === undefined ? {} : { movesTo }),
    };
    yield { block: name, digest: digestOf(name), ...content, placement, copies };
  }
}

async function* blocksOf(
  { context }: Storage,
  version: VersionRecord,
  { signal }: CallOptions,
): AsyncGenerator<ObjectBlock> {
  const manifests: ObjectBlock[] = [];
  const onManifest = ({ name }: Pick<ObjectBlock, 'name'>) =>
    manifests.push({ name, holds: 'manifest', fromByte: 0, bytes: 0 });
  for await (const _ of walkContent(context, version, { signal, onManifest, skipsRepeats: true }))
    yield* manifests.splice(0);
  yield* manifests;
  for await (const { ref, at } of walkContent(context, version, { signal }))
    yield { name: ref.name, holds: 'data', fromByte: at, bytes: ref.bytes };
}

/** Describes the placement to which the object has yet to be moved, if there is one. */
async function nextRule(
  { layouts }: Storage,
  bucket: BucketRecord,
  version: VersionRecord,
  options: CallOptions,
): Promise<string | undefined> {
  const classId = classFor(bucket, version);
  if (classId === version.classId) return undefined;
  const layout = await layouts.current(classId, options);
  const code = codeOfClass(layout.classId);
  return `${printPlacement(layout)}, ${code === undefined ? `${layout.copies} copies` : `code ${printCode(code)}`}`;
}

async function placementOf(storage: Storage, address: SizedBlock, options: CallOptions): Promise<BlockPlacement> {
  const layout = await storage.layouts.current(address.classId, options);
  const copyset = copysetOf(layout, address.name);
  const volumes = copyset.flatMap((id) => storage.registry.get(id)?.entry ?? []);
  const repair = await findRepair(storage.repair.kv, address, options);
  const code = codeOfClass(address.classId);
  return {
    rule: printPlacement(layout),
    erasure: code && printCode(code),
    copies: layout.copies,
    partition: partitionOf(address.name),
    spread: domainLevels[widestLevelOf(volumes, copyset.length)] ?? 'volume',
    ...(repair === undefined ? {} : { repairSinceMs: repair.sinceMs }),
  };
}

async function copiesOf(storage: Storage, block: SizedBlock, query: CopyQuery): Promise<BlockCopy[]> {
  const layout = await storage.layouts.refresh(block.classId, query);
  const copies = await (layout.coded === undefined ? wholeCopiesOf : fragmentsOf)(storage, layout, block, query);
  const bad = copies.filter(({ state }) => state === 'damaged' || (state === 'missing' && layout.moving.size === 0));
  const volumes = bad.flatMap(({ volume }) => (volume === '' ? [] : (volume as VolumeId)));
  const { kv, clock } = storage.repair;
  if (query.read && volumes.length > 0) await enqueueRepairs(kv, [{ ...block, volumes }], clock.wallMs(), query);
  return copies;
}

const duringMove = 'previous copyset, in use until the data has moved';

function wholeCopiesOf(storage: Storage, layout: ClassLayout, { name, classId }: SizedBlock, query: CopyQuery) {
  const address = { name, classId, fragment: 0 };
  return Promise.all(
    holdersOf(layout, name).map(async (id): Promise<BlockCopy> => {
      const registered = storage.registry.get(id);
      const state = await stateOf(storage, { registered, address, expected: undefined }, query);
      const place = placeOf(registered);
      const reason = copysetOf(layout, name).includes(id) ? reasonFor(place.kind, layout) : duringMove;
      return { volume: id, ...place, state, reason };
    }),
  );
}

/** Checksums do not prove that a fragment is right. It is compared with one that is made from the verified block. */
async function fragmentsOf(storage: Storage, layout: ClassLayout, block: SizedBlock, query: CopyQuery) {
  const code = codeOf(block.classId);
  const ifUnavailable = (error: unknown) =>
    isCopysetError(error, 'block.unavailable') ? undefined : Promise.reject(error);
  using right = query.read ? await rebuildFragments(storage.repair, block, query).catch(ifUnavailable) : undefined;
  const found = wanted(layout, block.name).flatMap(({ address, volume, holders }, index) => {
    const holds = index < code.data ? 'data' : 'parity';
    const fragment = { index, holds, bytes: fragmentBytes(code, block.bytes, index) } as const;
    return (holders.length === 0 ? [undefined] : holders).map(async (id): Promise<BlockCopy> => {
      if (id === undefined)
        return { fragment, volume: '', ...placeOf(id), state: 'missing', reason: 'too few volumes' };
      const registered = storage.registry.get(id);
      const seen = await stateOf(storage, { registered, address, expected: right?.[index] }, query);
      // If the block cannot be decoded, nothing shows which of its fragments are right.
      const state = seen === 'good' && right === undefined ? 'present' : seen;
      const place = placeOf(registered);
      return {
        fragment,
        volume: id,
        ...place,
        state,
        reason: id === volume ? reasonFor(place.kind, layout) : duringMove,
      };
    });
  });
  return await Promise.all(found);
}

function placeOf(registered: RegisteredVolume | undefined): Pick<BlockCopy, 'path' | 'kind' | 'domain'> {
  if (registered === undefined) return { path: '', kind: '', domain: '' };
  const { entry } = registered;
  return { path: entry.path, kind: kindOf(entry), domain: entry.domain.join('/') };
}

function reasonFor(kind: string, { rule = [] }: ClassLayout): string {
  const term = rule.find((each) => each.kind === kind);
  if (term !== undefined) return `rule ${printRule([term])}`;
  return rule.length === 0 ? 'copyset of the partition' : 'copyset of the partition; the rule does not cover this copy';
}

type Copy = {
  readonly registered: RegisteredVolume | undefined;
  readonly address: BlockAddress;
  readonly expected: SealedBlock | undefined;
};

async function stateOf(
  storage: Storage,
  { registered, address, expected }: Copy,
  query: CopyQuery,
): Promise<CopyState> {
  if (registered?.volume === undefined || registered.isOffline) return 'unreachable';
  const { volume } = registered;
  const ask = async (call: CallOptions): Promise<CopyState> => {
    if (!query.read) {
      const stat = await volume.stat(address, call);
      if (stat === undefined) return 'missing';
      return stat.isDamaged ? 'damaged' : 'present';
    }
    const payload = await readWholeBlock(volume, address, call);
    using _ = giveAtEnd([payload]);
    return expected === undefined || Buffer.concat(expected.payload).equals(payload) ? 'good' : 'damaged';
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
