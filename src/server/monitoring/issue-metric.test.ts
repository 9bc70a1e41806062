import { expect, test } from 'vitest';
import { MetricRegistry } from '../../base/observe/metrics/registry.ts';
import { issue } from '../../contracts/admin/issues.ts';
import { nodeWithoutLease } from '../../store/admin/status/site-status.ts';
import { type ExportedIssue, issueMetric, markExplained } from './issue-metric.ts';

function seriesOf(issues: readonly ExportedIssue[]): string[] {
  const metrics = new MetricRegistry();
  issueMetric(metrics, () => issues);
  return metrics.print().match(/(?<=^copyset_issue).*/gm) ?? [];
}

test('issues that differ only in their messages or errors are one series', () => {
  const failing = (errorCode: string) => issue('job.failing', { node: 'a', job: 'repair', errorCode }, errorCode);
  expect(seriesOf([failing('timeout'), failing('busy')])).toEqual([
    '{background_job="repair",code="job.failing",node="a",severity="warning"} 1',
  ]);
});

test('a code with too many subjects loses labels, and takes none from other codes', () => {
  const names = Array.from({ length: 101 }, (_, at) => `n${at}`);
  const issues = [
    issue('site.unreachable', { site: 'b', buckets: names }, ''),
    ...names.map((node) => issue('node.slow', { node }, '')),
    issue('data.lost', { buckets: ['m', 'n'] }, ''),
  ];
  expect(seriesOf(issues)).toEqual([
    '{code="site.unreachable",severity="problem",site="b"} 1',
    '{code="node.slow",severity="warning"} 1',
    '{bucket="m",code="data.lost",severity="problem"} 1',
    '{bucket="n",code="data.lost",severity="problem"} 1',
  ]);
});

test('effects and nodes in maintenance have the value 0', () => {
  const nodes = [nodeWithoutLease('a', ''), { ...nodeWithoutLease('b', ''), isInMaintenance: true }];
  const issues = [
    ...nodes.map(({ name }) => issue('node.down', { node: name }, '')),
    ...['a', 'c'].map((node) => issue('catalog.member_down', { member: node, node }, '')),
  ];
  expect(seriesOf(markExplained({ issues, nodes, volumes: [] }))).toEqual([
    '{code="node.down",node="a",severity="problem"} 1',
    '{code="node.down",node="b",severity="problem"} 0',
    '{code="catalog.member_down",member="a",node="a",severity="problem"} 0',
    '{code="catalog.member_down",member="c",node="c",severity="problem"} 1',
  ]);
});
