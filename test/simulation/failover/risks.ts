/** A client's request in the site that executes it. */
export type Request = {
  readonly site: string;
  readonly key: string;
  /** The epoch of the site when the request wrote or removed a version. */
  epoch?: string;
  /** The system time of the site when the request succeeded. */
  acknowledgedMs?: number;
};

/**
 * Records the faults since all sites were last equal that can explain a loss. Without an entry here, no write may
 * be set aside, no delete may be undone and no link may stop.
 */
export class Risks {
  /** An epoch began without the claim that it loses nothing. */
  hadLossyFailover = false;
  /** The standby has taken over. Only requests that were never acknowledged may be left behind. */
  hadLosslessFailover = false;
  /** A site was an independent bucket for a while. */
  hadRemovedSite = false;
  /** The names of the sites that were restored from an old copy. */
  readonly restored = new Set<string>();

  get isEmpty(): boolean {
    return !this.hadLossyFailover && !this.hadLosslessFailover && !this.hadRemovedSite && this.restored.size === 0;
  }

  /** Whether the effect of the request may be missing in a site that has this epoch. */
  excuses(request: Request, epoch: string): boolean {
    return this.restored.has(request.site) || this.overrules(request, epoch);
  }

  /** Works like `excuses`, but does not count restores. */
  overrules(request: Request, epoch: string): boolean {
    if (this.hadRemovedSite) return true;
    if (request.epoch === epoch) return false;
    return this.hadLossyFailover || (this.hadLosslessFailover && request.acknowledgedMs === undefined);
  }
}
