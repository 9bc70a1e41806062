/** Finds the fragments of a block without the layout. A volume that returns after a move can have any of them. */
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { throwIfBug } from '../../../base/errors.ts';
import { partitionOf } from '../../../contracts/storage/block-name.ts';
import { fragmentCount } from '../../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { decodeHeader, storedHeaderBytes } from '../../volume/stored-form.ts';
import type { Volume } from '../../volume/volume.ts';
import type { ReadContext } from '../cached-copies.ts';
import { areEnough, type StoredAt, storedAt } from '../core/listed-block.ts';
import { withVolumeTimeout } from '../volume-registry.ts';
import { type CodedBlock, codeOf, fragmentBytes } from './fragments.ts';

export type FoundFragments = {
  readonly found: readonly StoredAt[];
  /** The volumes that were asked and did not answer. They may have further fragments. */
  readonly silent: readonly VolumeId[];
};

/**
 * Lists the block on `volumes`. The default is every open volume that is not offline, even a retired one. Storage
 * engines are skipped, because they never get fragments. Rejects only if it is aborted.
 */
export async function findFragments(
  { registry, clock }: Pick<ReadContext, 'registry' | 'clock'>,
  { name, classId }: CodedBlock,
  { signal, volumes = registry.answering() }: CallOptions & { readonly volumes?: readonly Volume[] } = {},
): Promise<FoundFragments> {
  const beforeFirst = { name, classId, fragment: 0 };
  const query = { after: beforeFirst, partition: partitionOf(name), limit: fragmentCount(codeOf(classId)) };
  const disks = volumes.filter(({ isInEngine }) => isInEngine !== true);
  const lists = await Promise.all(
    disks.map((volume) => withVolumeTimeout(clock, { signal }, (call) => volume.list(query, call)).catch(throwIfBug)),
  );
  throwIfAborted(signal);
  const listed = disks.flatMap(({ id }, at) => lists[at]?.map((stat) => storedAt(id, stat)) ?? []);
  return {
    found: listed.filter(({ address }) => address.name === name && address.classId === classId),
    silent: disks.filter((_, at) => lists[at] === undefined).map(({ id }) => id),
  };
}

/**
 * Whether the volumes that answer have enough fragments to decode the block, if those are intact. A small block needs
 * only one that is not empty. At most one header is read.
 */
export async function seemsDecodable(
  context: Pick<ReadContext, 'registry' | 'clock'>,
  block: CodedBlock,
  { signal }: CallOptions,
): Promise<boolean> {
  const { found } = await findFragments(context, block, { signal });
  if (areEnough(found)) return true;
  const code = codeOf(block.classId);
  const full = found.find(({ address }) => address.fragment === 1 || address.fragment > code.data);
  if (full === undefined) return false;
  const readHeader = async (call: CallOptions) =>
    context.registry.volume(full.volume)?.read(full.address, { from: 0, to: storedHeaderBytes }, call);
  const header = await withVolumeTimeout(context.clock, { signal }, readHeader)
    .then((bytes) => bytes && decodeHeader(bytes))
    .catch(throwIfBug);
  throwIfAborted(signal);
  return header?.blockBytes !== undefined && fragmentBytes(code, header.blockBytes, 0) === header.blockBytes;
}
