/**
 * How long the tests of each area may take in CI. Three test files run at once, so the limit of 35 minutes for
 * `.ci/run` allows for 90 minutes of tests, besides installation, static checks and the loading of the files.
 *
 * An area that exceeds its budget is reported, but fails nothing, because machines differ.
 */
import { markdownTable } from './docs/table.ts';

/** The first area that matches the path of a test file applies. */
const areas = [
  {
    name: 'clusters and sites',
    minutes: 22,
    paths: /^(src|test)\/(store\/cluster|features\/sites|simulation\/nodes)\//,
  },
  {
    name: 'engines and failover',
    minutes: 10,
    paths: /engines|failover|^test\/store\/catalog|hdfs|ceph|postgres|etcd|redis|memcached/,
  },
  { name: 'clients and packages', minutes: 8, paths: /stock-clients|^test\/project\/deploy\// },
  { name: 'faults and simulations', minutes: 19, paths: /durability|faults|disks|planted|simulation|overload|chaos/ },
  { name: 'everything else', minutes: 31, paths: /^/ },
];

/** `path` is relative to the project. */
export function budgetTable(files: readonly { readonly path: string; readonly ms: number }[]): string {
  const byArea = Map.groupBy(files, ({ path }) => areas.find(({ paths }) => paths.test(path)));
  const rows = areas.map((area) => {
    const minutes = (byArea.get(area) ?? []).reduce((sum, { ms }) => sum + ms, 0) / 60_000;
    return [area.name, minutes.toFixed(1), `${area.minutes}${minutes > area.minutes ? ', exceeded' : ''}`];
  });
  return markdownTable(['area', 'minutes', 'budget'], rows);
}
