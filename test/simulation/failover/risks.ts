/**
 * The reasons for which the effect of a request may be missing. Each reason is a sentence in the users' documents, and
 * excuses only the requests that this sentence covers.
 */
import type { BucketSites } from '../../../src/store/catalog/records/bucket-sites.ts';

/** The history that a site's copy belongs to. A higher `rank` is a later epoch. */
export type History = { readonly lineage: string | undefined; readonly rank: number };

export function historyOf(sites: BucketSites | undefined): History {
  const { lineage, epoch = 0, epochSite = 0 } = sites ?? {};
  return { lineage, rank: epoch * 256 - epochSite };
}

/** A client's request in the site that executes it. */
export type Request = {
  readonly site: string;
  readonly key: string;
  /** The history of the site when the request wrote or removed a version. */
  history?: History;
  /** The standby for which the site waited at that moment. */
  standby?: string | undefined;
  /** The system time of the site when the request succeeded. */
  acknowledgedMs?: number;
};

/** A site has gone on with its own copy, which had the effects of the requests in `kept`. */
type Divergence = { readonly site: string; kept: ReadonlySet<Request> };

/** Records what has happened since all sites were last equal. Without an entry here, nothing may be missing. */
export class Risks {
  /**
   * failover.md: a forced failover loses what the new home lacks, but a ready standby has what its epoch has
   * acknowledged.
   */
  readonly failovers: (Divergence & { readonly rank: number; readonly losslessFor: number | undefined })[] = [];
  /** sites.md: a writer that is dropped or removed keeps the writes that have not reached the home. */
  readonly droppedWriters: Divergence[] = [];
  /** sites.md: `--stop` makes an independent bucket of what the copy has. The map is keyed by the new lineage. */
  readonly separations = new Map<string | undefined, Divergence>();
  /** sites.md: a site that was restored from an old copy has forgotten its own later writes. */
  readonly restored = new Set<string>();
  /** failover.md: a standby that was dismissed with `--force` while it was cut off still believes that it is ready. */
  wasStandbyDismissed = false;
  /** sites.md: a dropped copy that is added again may have objects whose deletes the home no longer remembers. */
  hadDroppedCopy = false;

  /** Whether any request may have been overruled or forgotten. */
  get mayLoseWrites(): boolean {
    return this.failovers.length + this.droppedWriters.length + this.separations.size + this.restored.size > 0;
  }

  /** Whether the effect of the request may be missing in a site that has this history. */
  excuses(request: Request, now: History): boolean {
    return this.restored.has(request.site) || this.overrules(request, now);
  }

  /** Works like `excuses`, but does not count restores. */
  overrules(request: Request, now: History): boolean {
    const { lineage, rank } = request.history ?? now;
    const isLeftBehind = ({ kept }: Divergence) => !kept.has(request);
    if (lineage !== now.lineage) {
      const separation = this.separations.get(now.lineage);
      if (separation === undefined ? this.separations.has(lineage) : isLeftBehind(separation)) return true;
    }
    if (this.droppedWriters.some((drop) => drop.site === request.site && isLeftBehind(drop))) return true;
    if (rank === now.rank) return false;
    const wasUnprotected = (standby: string) =>
      request.acknowledgedMs === undefined || (this.wasStandbyDismissed && request.standby !== standby);
    return this.failovers.some(
      (failover) =>
        failover.rank > rank &&
        isLeftBehind(failover) &&
        (failover.losslessFor !== rank || wasUnprotected(failover.site)),
    );
  }
}
