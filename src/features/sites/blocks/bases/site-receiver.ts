/** Gives the search for bases the blocks of a site. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { moveOut } from '../../../../base/block-memory.ts';
import { decodeNode, walkContent } from '../../../../store/object/content/manifest.ts';
import type { ObjectContext } from '../../../../store/object/context.ts';
import type { BlockLocation } from '../../../../store/replica/block-store.ts';
import type { Downloader } from '../download.ts';
import type { Receiver } from './receiver.ts';

/** Nothing protects a base from garbage collection, so a missing block must not be reported as damage. */
const quietly = { skipsTiers: true, mayBeGone: true };

/**
 * `classId` is the placement class into which the link writes. Manifests are read there, because the record of an
 * arriving version still names the source's class.
 */
export function siteReceiver(
  { blocks, nodes, clock }: ObjectContext,
  downloader: Downloader,
  classId: number,
): Receiver {
  const readNode = ({ name }: BlockLocation, { signal }: CallOptions) => {
    const read = () => blocks.read({ name, classId }, { ...quietly, signal });
    return nodes?.read(name, read) ?? read().then(decodeNode);
  };
  return {
    blocksIn: (version, window, call) =>
      Array.fromAsync(walkContent({ clock }, version, { ...window, ...call, readNode })),
    read: (version, { name, bytes, from, to }, { signal }) =>
      blocks
        .read({ name, bytes, classId: version.classId }, { ...quietly, range: { from, to, of: bytes }, signal })
        .then(moveOut),
    downloadEnd: (version, { ref }, bytes, call) =>
      downloader.downloadEnd({ ...ref, classId: version.classId }, bytes, call),
  };
}
