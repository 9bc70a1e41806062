/** Warns if running nodes differ in options that belong to the site. It cannot know which of the values is meant. */
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import type { NodeReport } from '../../cluster/node-calls.ts';

type Reported = readonly [node: string, report: Pick<NodeReport, 'settings'>];

const maxNamed = 5;

export function settingsIssues(reports: readonly Reported[]): Issue[] {
  // A node reports only the options that its release knows, and none while it starts.
  const all = reports
    .toSorted(([left], [right]) => left.localeCompare(right))
    .flatMap(([node, { settings = {} }]) => Object.entries(settings).map(([key, text]) => ({ node, key, text })));
  const differences = [...Map.groupBy(all, ({ key }) => key)].flatMap(([key, ofKey]) => {
    const groups = [...Map.groupBy(ofKey, ({ text }) => text)];
    const texts = groups.map(
      ([text, some]) =>
        `${text} on ${shortList(
          some.map(({ node }) => node),
          ', ',
        )}`,
    );
    return texts.length > 1 ? `${key} (${shortList(texts, '; ')})` : [];
  });
  if (differences.length === 0) return [];
  return [
    issue(
      'node.settings_differ',
      {},
      (_, show) =>
        `The nodes differ in options that belong to the site: ${differences.join(', ')}. Give all nodes the same ` +
        `values, and restart the changed ones, one at a time. ${show('copyset config show --origin')} with a node's ` +
        '--config says where its options are set.',
    ),
  ];
}

function shortList(items: readonly string[], separator: string): string {
  const rest = items.length > maxNamed ? ` and ${items.length - maxNamed} more` : '';
  return items.slice(0, maxNamed).join(separator) + rest;
}
