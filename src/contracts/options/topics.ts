/** The headings under which the help and the reference list the options. */
import type { Option } from '../../base/config/option.ts';

const topics = [
  'General',
  'S3 API',
  'Admin API and console',
  'Access',
  'Volumes',
  'Repair and garbage collection',
  'Memory and caches',
  'Nodes',
  'Load balancers',
  'Sites',
  'Edges',
  'Encryption',
  'Backup and recovery',
  'Metrics and logs',
  'Events',
  'Machine learning',
  'Objects',
  'Buckets',
  'Import, export and targets',
  'Capacity planning',
] as const;

type Topic = (typeof topics)[number];
type InTopic = { readonly topic: Topic };

export function inTopic<Part extends Record<string, Option>>(topic: Topic, part: Part) {
  const entries = Object.entries(part).map(([name, entry]) => [name, { ...entry, topic }]);
  return Object.fromEntries(entries) as { readonly [Name in keyof Part]: Part[Name] & InTopic };
}

/** Groups options by topic. Within a topic, they have the order of the table. */
export function byTopic<Name extends string>(
  table: Readonly<Record<Name, InTopic>>,
  names: readonly NoInfer<Name>[],
): ReadonlyMap<string, readonly Name[]> {
  const listed = (Object.keys(table) as Name[]).filter((name) => names.includes(name));
  const ordered = topics.flatMap((topic) => listed.filter((name) => table[name].topic === topic));
  return Map.groupBy(ordered, (name) => table[name].topic);
}
