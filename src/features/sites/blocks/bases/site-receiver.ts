/** Gives the search for bases the blocks of a site. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { isCopysetError } from '../../../../base/errors.ts';
import { moveOut } from '../../../../base/memory/block-memory.ts';
import { decodeNode, walkContent } from '../../../../store/object/content/manifest.ts';
import type { ObjectContext } from '../../../../store/object/context.ts';
import type { BlockLocation } from '../../../../store/replica/block-store.ts';
import type { BaseRange } from '../../protocol/messages.ts';
import type { Downloader } from '../download.ts';
import type { Receiver } from './receiver.ts';

/** Nothing protects a base from garbage collection, so a missing block must not be reported as damage. */
const quietly = { skipsTiers: true, mayBeGone: true };

/**
 * `classes` are the placement classes into which the link writes. Manifests are read there, because the record of an
 * arriving version still names the source's class.
 */
export function siteReceiver(context: ObjectContext, downloader: Downloader, classes: readonly number[]): Receiver {
  const { blocks, nodes, clock } = context;
  const readNode = ({ name }: BlockLocation, { signal }: CallOptions) => {
    const read = (at = 0): Promise<Uint8Array> =>
      blocks.read({ name, classId: classes[at] as number }, { ...quietly, signal }).catch((error: unknown) => {
        if (!isCopysetError(error, 'block.unavailable') || at + 1 === classes.length) throw error;
        return read(at + 1);
      });
    return nodes?.read(name, () => read()) ?? read().then(decodeNode);
  };
  return {
    blocksIn: (version, window, call) =>
      Array.fromAsync(walkContent({ clock }, version, { ...window, ...call, readNode })),
    read: (version, range, call) => readBaseRange(context, version.classId, range, call),
    downloadEnd: (version, { ref }, bytes, call) =>
      downloader.downloadEnd({ ...ref, classId: version.classId }, bytes, call),
  };
}

/** Reads a part of a base from this site's blocks. */
export async function readBaseRange(
  { blocks }: ObjectContext,
  classId: number,
  range: BaseRange,
  { signal }: CallOptions,
) {
  const { name, bytes, from, to } = range;
  return moveOut(await blocks.read({ name, bytes, classId }, { ...quietly, range: { from, to, of: bytes }, signal }));
}
