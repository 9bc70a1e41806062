/**
 * A node reports the barrier that it has passed, and that report also counts for all earlier barriers. A revision in the
 * report could not be trusted: a database that loses commits uses their revisions again, and a damaged member of etcd
 * can count ahead. So a report names its barrier by a random id. The node that has raised a barrier accepts that id,
 * and the ids that it has read since then.
 *
 * That node can miss a barrier that was soon replaced. This only delays it, because the other nodes go on until they
 * have passed the latest barrier.
 */
import type { Entry, Revision } from '../kv/kv.ts';

/** A barrier's id has 48 bits, so that it fits into an integer. */
export const barrierIdBytes = 6;
const maxSightings = 100;

export function idOfBarrier(value: Uint8Array): number {
  return value.subarray(0, barrierIdBytes).reduce((id, byte) => id * 256 + byte, 0);
}

/** `read` is the number of the last read with this result. A catalog without a barrier has revision 0 and no id. */
type Sighting = { readonly id: number | undefined; readonly revision: Revision; readonly read: number };

/** What a node's reads of the latest barrier have found. These reads never overlap. */
export class SeenBarriers {
  #sightings: Sighting[] = [];
  #reads = 0;

  beginRead(): void {
    this.#reads += 1;
  }

  endRead(barrier: Entry | undefined): void {
    const sighting = { id: barrier && idOfBarrier(barrier.value), revision: barrier?.revision ?? 0, read: this.#reads };
    const others = this.#sightings.filter(({ id, revision }) => id !== sighting.id || revision !== sighting.revision);
    this.#sightings = [...others, sighting].slice(-maxSightings);
  }

  /** Returns a function that lists the results of the reads which begin after this call. */
  fromNow(): () => Sighting[] {
    const before = this.#reads;
    return () => this.#sightings.filter(({ read }) => read > before);
  }
}
