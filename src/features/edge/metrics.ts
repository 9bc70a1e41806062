/** The metrics of edges. An edge and its upstream report the first few under the same names and labels. */

import type { Metrics, Sample } from '../../base/observe/metrics/metrics.ts';
import { type EdgeStatus, memberStates, type StatusAtEdge } from '../../contracts/admin/edge-service.ts';
import { judgeMembers, memberConditions } from '../../contracts/admin/member-conditions.ts';
import type { StatusGauge } from '../../store/admin/feature.ts';

type Facts = Omit<EdgeStatus, 'buckets' | 'pins' | 'state'>;
type Gauge = (name: string, help: string, read: (edges: readonly Facts[]) => readonly Sample[]) => void;

function defineShared(gauge: Gauge): void {
  const each = (name: string, help: string, read: (edge: Facts) => number | undefined) =>
    gauge(`copyset_edge_${name}`, help, (edges) =>
      edges.flatMap((edge) => {
        const value = read(edge);
        return value === undefined ? [] : [{ value, labels: { edge: edge.name } }];
      }),
    );
  each('view_age_seconds', "The age of the edge's oldest list of a bucket.", ({ viewAgeMs: ms }) => ms && ms / 1000);
  each('budget_bytes', 'The disk space that the edge may use for blocks.', ({ budgetBytes }) => budgetBytes);
  each('used_bytes', 'The disk space that the blocks of the edge take.', ({ usedBytes }) => usedBytes);
  each('saved_bytes', 'Bytes that differences have saved since the edge started.', ({ savedBytes }) => savedBytes);
  each('pinned_bytes', 'The size of the objects that are pinned at the edge.', ({ pinnedBytes }) => pinnedBytes);
  each('pinned_missing_bytes', 'The pinned bytes that the edge lacks.', ({ missingBytes }) => missingBytes);
}

export function defineEdges(gauge: StatusGauge): void {
  defineShared((name, help, read) => gauge(name, help, ({ edges = [] }) => read(edges)));
  gauge('copyset_edge_members', 'The members of a fleet, as the site sees them.', ({ edges = [] }) =>
    edges.flatMap(countMembers),
  );
  gauge(
    'copyset_edge_read_bytes',
    'Bytes that the machines of the edge have read from each source since they started.',
    ({ edges = [] }) =>
      edges.flatMap(({ name: edge, bytesFrom }) =>
        Object.entries(bytesFrom ?? {}).map(([source, value]) => ({ value, labels: { edge, source } })),
      ),
  );
}

function countMembers({ name: edge, members }: EdgeStatus): Sample[] {
  if (members === undefined) return [];
  const groups = Object.groupBy(judgeMembers(members), ({ condition }) => condition);
  return memberConditions.map((state) => ({ value: groups[state]?.length ?? 0, labels: { edge, state } }));
}

/** Replaces the gauges of `defineEdges` in the process of an edge. */
export function defineAtEdge(metrics: Metrics, status: () => StatusAtEdge, evictedBytes: () => number): void {
  const own = (): Facts => {
    const { edge: name, buckets, ...usage } = status();
    const ages = buckets.flatMap(({ viewAgeMs }) => viewAgeMs ?? []);
    const viewAgeMs = ages.length === 0 ? undefined : Math.max(...ages);
    return { ...usage, name, viewAgeMs };
  };
  defineShared((name, help, read) => metrics.observed(name, help, () => read([own()])));
  metrics.observed('copyset_edge_received_bytes', 'Bytes of blocks that the edge has fetched since it started.', () => [
    { value: status().receivedBytes },
  ]);
  metrics.observed(
    'copyset_edge_source_bytes',
    'Bytes from the site, other members and the disk since the start.',
    () => Object.entries(status().bytesFrom).map(([source, value]) => ({ value, labels: { source } })),
  );
  metrics.observed('copyset_edge_fleet_members', 'The members of the fleet, as this member sees them.', () => {
    const members = status().fleet?.members;
    if (members === undefined) return [];
    return memberStates.map((state) => ({
      value: members.filter((each) => each.state === state).length,
      labels: { state },
    }));
  });
  metrics.observed('copyset_edge_evicted_bytes', 'Bytes of blocks that the edge has evicted since it started.', () => [
    { value: evictedBytes() },
  ]);
}
