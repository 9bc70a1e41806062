/** Reads and changes the reports of links. A report is stored only under the roles for which it was made. */
import type { CallOptions } from '../../../base/async/abort.ts';
import {
  type LinkReport,
  linkReportCodec,
  linkReportKey,
  type ReplicatedBucket,
} from '../../../store/catalog/replicated.ts';
import { asRead, readRecord, transact, unchanged } from '../../../store/catalog/stored.ts';
import type { Kv } from '../../../store/kv/kv.ts';
import { assertReportChange } from './link-invariants.ts';
import { findUnchanged } from './store-roles.ts';

/** A link counts as unreachable after this time, or after three reporting periods if that is longer. */
const minSilenceMs = 8_000;

/** A contact in the future was dated by a wrong clock, and may be of any age. A working link soon replaces it. */
export function isSilent({ contactMs, periodMs }: Pick<LinkReport, 'contactMs' | 'periodMs'>, nowMs: number): boolean {
  return contactMs !== undefined && Math.abs(nowMs - contactMs) > Math.max(minSilenceMs, 3 * periodMs);
}

/** Gives a contact in the future the benefit of the doubt. It suits callers that then ask the site, with a deadline. */
export function mayAnswer(report: LinkReport, nowMs: number): boolean {
  return !isSilent(report, Math.max(nowMs, report.contactMs ?? 0));
}

/** Replaces a report with the result of `change`. Rejects with `conflict` if this site's role has changed. */
export function changeReport(
  kv: Kv,
  { bucket, ...ends }: { readonly bucket: ReplicatedBucket; readonly from: string; readonly to: string },
  change: (before: LinkReport | undefined) => LinkReport,
  options: CallOptions,
): Promise<LinkReport> {
  const key = linkReportKey(bucket.id, ends);
  const attempt = async () => {
    const record = await findUnchanged(kv, bucket, options);
    const stored = await readRecord(kv, linkReportCodec, key, options);
    const value = change(stored?.record);
    assertReportChange({ sites: bucket.sites, to: ends.to, before: stored?.record, after: value });
    // The commit is essential, because the log cannot be trimmed without it.
    const put = [{ key, value: linkReportCodec.encode(value) }];
    return { commit: { expect: [asRead(key, stored), unchanged(record)], put, isEssential: true }, value };
  };
  return transact(kv, attempt, options);
}
