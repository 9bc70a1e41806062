/** The job that trims the logs of all buckets, keeps them within their common limit, and deletes leftover records. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { isReplicated, type LinkReport, readLinkReports } from '../../../../store/catalog/replicated.ts';
import { type Stored, unchanged } from '../../../../store/catalog/stored.ts';
import { largestBeyond } from '../core/largest.ts';
import type { SiteDependencies } from '../dependencies.ts';
import { deleteLeftovers, hasLog } from '../housekeeping.ts';
import { readAllHeads } from './read-log.ts';
import { neededBytes, type SourceState, trimLog } from './trim-log.ts';

/** Empty logs and leftovers take a few reads for each bucket, so a site with many buckets visits them less often. */
const sweepPauseMsPerBucket = 60;

/** A reader's last contact, and the monotonic time at which this process first saw it. */
type SeenContact = { readonly contactMs: number | undefined; readonly seenAtMs: number };

export class BucketLogTrimmer {
  readonly #deps: SiteDependencies;
  #sweptAtMs = Number.NEGATIVE_INFINITY;
  #contacts = new Map<string, SeenContact>();

  constructor(deps: SiteDependencies) {
    this.#deps = deps;
  }

  async round(call: CallOptions): Promise<void> {
    const { context, log, limits, wallMs, isSpaceNeeded } = this.#deps;
    const { kv, clock, stamps } = context;
    const buckets = await context.buckets.where(isReplicated, call);
    const isSweep = clock.monotonicMs() - this.#sweptAtMs >= sweepPauseMsPerBucket * buckets.length;
    const rules = { ...limits, kv, log, nowMs: wallMs(), passedMs: stamps.passedMs(), isSpaceNeeded: isSpaceNeeded() };
    const startMs = clock.monotonicMs();
    const logs = await this.#readLogs({ withEmpty: isSweep }, call);
    this.#noteContacts(logs, clock.monotonicMs());
    const sizes = logs.map((each) => [each, neededBytes(each)] as const);
    const tooLarge = largestBeyond(sizes, limits.maxLogBytes);
    for (const each of logs) {
      const countedSilenceMs = (site: string) =>
        startMs - (this.#contacts.get(`${each.bucket.id} ${site}`)?.seenAtMs ?? startMs);
      await trimLog({ ...rules, countedSilenceMs, isTooLarge: tooLarge.includes(each) }, each, call);
    }
    if (!isSweep) return;
    await deleteLeftovers(context, call);
    this.#sweptAtMs = clock.monotonicMs();
  }

  #noteContacts(logs: readonly SourceState[], seenAtMs: number): void {
    const before = this.#contacts;
    this.#contacts = new Map();
    for (const { bucket, reports } of logs)
      for (const [site, { record }] of reports) {
        const [key, { contactMs }] = [`${bucket.id} ${site}`, record];
        const seen = before.get(key);
        this.#contacts.set(key, seen !== undefined && seen.contactMs === contactMs ? seen : { contactMs, seenAtMs });
      }
  }

  async #readLogs({ withEmpty }: { readonly withEmpty: boolean }, call: CallOptions): Promise<SourceState[]> {
    const { context, writer } = this.#deps;
    const generation = (await writer.catchUp(call))?.generation;
    const buckets = await context.buckets.where(hasLog, call);
    const heads = await readAllHeads(context.kv, call);
    const logs: SourceState[] = [];
    for (const bucket of buckets) {
      const stored = heads.get(bucket.id);
      const isOpen = stored !== undefined && stored.record.generation === generation;
      if (isOpen && !withEmpty && stored.record.start.sequence === stored.record.end.sequence) continue;
      // The log is opened even if no replica has asked for it, because it counts the pending changes.
      const head = isOpen ? stored : (await writer.open(bucket.id, call)).head;
      const reports = await readLinkReports(context.kv, bucket, call);
      await forgetReplacedSites(this.#deps, [...reports.values()], call);
      logs.push({ bucket, head, reports });
    }
    return logs;
  }
}

/**
 * Deletes the reports of sites that were rebuilt. Such a site has a new number, and has none of the changes that its
 * predecessor reported. The group is read after the reports, so that the new site's first report is not deleted.
 */
async function forgetReplacedSites(deps: SiteDependencies, reports: readonly Stored<LinkReport>[], call: CallOptions) {
  const sites = (await deps.readGroup(call))?.sites ?? [];
  for (const report of reports) {
    const { site, siteNumber } = report.record;
    if (siteNumber > 0 && sites.some(({ name, number }) => name === site && number !== siteNumber))
      await deps.context.kv.commit({ expect: [unchanged(report)], delete: [report.key] }, call);
  }
}
