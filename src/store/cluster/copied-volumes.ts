/**
 * Finds the volumes of other nodes of which this node has a copy, as a cloned machine has. The copy is not opened while
 * the other node has the volume. On a shared file system the same volume is visible too, but there it is locked.
 */
import type { VolumeId } from '../../base/ids.ts';
import type { NodeParts } from './node-parts.ts';

export class CopiedVolumes {
  /** The results, each for one process of the owner. A test takes the lock briefly, so it is not repeated. */
  #tested = new Map<VolumeId, { readonly process: string; readonly isCopy: boolean }>();

  get ids(): VolumeId[] {
    return [...this.#tested].flatMap(([id, { isCopy }]) => (isCopy ? id : []));
  }

  async round({ directory, membership, storage }: Pick<NodeParts, 'directory' | 'membership' | 'storage'>) {
    const ownerOf = (id: VolumeId) =>
      storage.registry.isAvailable(id) ? membership.ownerOf(id)?.lease.process : undefined;
    const tested = new Map(this.#tested.entries().filter(([id, { process }]) => ownerOf(id) === process));
    for (const known of directory.local) {
      const process = ownerOf(known.id);
      if (process === undefined || tested.has(known.id)) continue;
      const isCopy = await directory.isUnlocked(known);
      // The owner may have closed the volume meanwhile.
      if (isCopy) await membership.refresh();
      if (ownerOf(known.id) === process) tested.set(known.id, { process, isCopy });
    }
    this.#tested = tested;
  }
}
