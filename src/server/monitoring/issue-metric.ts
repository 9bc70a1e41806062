/** The gauge `copyset_issue`, from which the alerts about the problems and warnings of `status` follow. */

import type { Metrics, Sample } from '../../base/observe/metrics/metrics.ts';
import { effectsAmong } from '../../contracts/admin/causes.ts';
import type { StoreStatus } from '../../contracts/admin/contract.ts';
import { issueCodes, type SubjectLabel } from '../../contracts/admin/issue-codes.ts';
import type { BareIssue } from '../../contracts/admin/issues.ts';

/** An issue is `isExplained` if it needs no alert of its own. */
export type ExportedIssue = BareIssue & { readonly isExplained?: boolean };
type SubjectLabels = { readonly [Label in SubjectLabel]?: string | undefined };

const maxSeriesPerCode = 100;

/** Issues with the same code and subject become one series. Nothing in a label comes from a message. */
export function issueMetric(metrics: Metrics, read: () => readonly ExportedIssue[]): void {
  const help = 'A problem or warning of `copyset status`: 1, or 0 if another issue or maintenance explains it.';
  metrics.observed('copyset_issue', help, () =>
    [...Map.groupBy(read(), ({ code }) => code).values()].flatMap(boundedSeries),
  );
}

/** Marks the effects of other issues, and the nodes that are down for maintenance. */
export function markExplained(status: Pick<StoreStatus, 'issues' | 'volumes' | 'nodes'>): ExportedIssue[] {
  const effects = effectsAmong(status);
  const inMaintenance = new Set(status.nodes?.flatMap(({ name, isInMaintenance }) => (isInMaintenance ? name : [])));
  return status.issues.map((each) => ({
    ...each,
    isExplained: effects.has(each) || (each.code === 'node.down' && inMaintenance.has(each.about.node ?? '')),
  }));
}

/** A code with too many subjects first loses the label `bucket`, and then all others. It never disappears. */
function boundedSeries(issues: readonly ExportedIssue[]): Sample[] {
  const withBuckets = ({ about }: BareIssue) =>
    about.buckets?.length ? about.buckets.map((bucket) => ({ ...labelsOf(about), bucket })) : [labelsOf(about)];
  for (const subjectsOf of [withBuckets, ({ about }: BareIssue) => [labelsOf(about)]]) {
    const series = seriesOf(issues, subjectsOf);
    if (series.length <= maxSeriesPerCode) return series;
  }
  return seriesOf(issues, () => [{}]);
}

/** Prometheus reserves the label `job`. The error of a job is no label, because it can differ in each attempt. */
function labelsOf({ node, volume, member, site, target, webhook, edge, job }: BareIssue['about']): SubjectLabels {
  return { node, volume, member, site, target, webhook, edge, background_job: job };
}

function seriesOf(issues: readonly ExportedIssue[], subjectsOf: (issue: BareIssue) => SubjectLabels[]): Sample[] {
  const series = new Map<string, Sample>();
  for (const each of issues)
    for (const subject of subjectsOf(each)) {
      const named = Object.entries(subject).flatMap(([label, name]) => (name ? [[label, name] as const] : []));
      const labels = { code: each.code, severity: issueCodes[each.code].severity, ...Object.fromEntries(named) };
      const key = JSON.stringify(named);
      if (series.get(key)?.value !== 1) series.set(key, { labels, value: each.isExplained === true ? 0 : 1 });
    }
  return [...series.values()];
}
