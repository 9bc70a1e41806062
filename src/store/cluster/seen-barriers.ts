/**
 * A node reports the barrier that it has passed, and that report also counts for all earlier barriers. A revision in
 * the report could not be trusted: a database that loses commits uses their revisions again, and a damaged member of
 * etcd can count ahead. So a report names its barrier by a random id. The node that has raised a barrier accepts that
 * id, and the ids that it has read since then. If the database may have gone back, an id counts only once it is read
 * again.
 *
 * That node can miss a barrier that was soon replaced. It then waits for the next report, because the other nodes go on
 * until they have passed the latest barrier.
 */
import type { SiteState } from '../catalog/nodes.ts';
import type { Entry, Revision } from '../kv/kv.ts';

type Barrier = Pick<Entry, 'value' | 'revision'>;

/** A barrier's id has 48 bits, so that it fits into an integer. */
export const barrierIdBytes = 6;
/** A report is missed if this many barriers come during the write that its node has waited for. */
const maxSightings = 10_000;

export function idOfBarrier({ value }: Barrier): number {
  return value.subarray(0, barrierIdBytes).reduce((id, byte) => id * 256 + byte, 0);
}

/** What a node's reads of the latest barrier have found. These reads are numbered, and never overlap. */
export class SeenBarriers {
  /** The last read of each barrier, by its id, oldest first. */
  readonly #sightings = new Map<number, { readonly revision: Revision; readonly read: number }>();
  #reads = 0;
  #last: SiteState | undefined;
  /** The running read finds at least this revision, unless the database has gone back. */
  #expected: Revision = 0;
  /** The revision of a barrier that this node has raised since the last read began, or 0. */
  #raised: Revision = 0;
  /** What was known before this read may be lost or wrong. */
  #trustedFromRead = 0;

  beginRead(): void {
    this.#reads += 1;
    this.#expected = Math.max(this.#expected, this.#raised);
    this.#raised = 0;
  }

  endRead(state: SiteState): void {
    const { barrier, doubtedTo, restarts } = state;
    const revision = barrier?.revision ?? 0;
    const isSameDatabase = doubtedTo === this.#last?.doubtedTo && restarts === this.#last?.restarts;
    if (revision < this.#expected || !isSameDatabase) this.#trustedFromRead = this.#reads;
    this.#expected = revision;
    this.#last = state;
    if (barrier !== undefined) this.#sightings.set(idOfBarrier(barrier), { revision, read: this.#reads });
    const [oldest = 0] = this.#sightings.keys();
    if (this.#sightings.size > maxSightings) this.#sightings.delete(oldest);
  }

  /** Call this once the barrier is committed. The returned function tells whether a reported id counts for it. */
  watch(barrier: Barrier): (id: number) => boolean {
    const firstRead = this.#reads + 1;
    const trustedFromRead = this.#trustedFromRead;
    this.#raised = Math.max(this.#raised, barrier.revision);
    return (id) => {
      if (id === idOfBarrier(barrier) && this.#trustedFromRead === trustedFromRead) return true;
      const seen = this.#sightings.get(id);
      if (seen === undefined || seen.revision < barrier.revision) return false;
      return seen.read >= Math.max(firstRead, this.#trustedFromRead);
    };
  }
}
