/** The commands with which a site manages its edges, and what `status` and `warmup` do for edges. */

import { systemClock } from '../../../base/clock.ts';
import { sh } from '../../../base/shell.ts';
import { type Command, type CommandContext, type ExitCode, exitCodes } from '../../../clients/terminal/command.ts';
import { describeFleets } from '../../../clients/terminal/describe-fleet.ts';
import { describeSaved } from '../../../clients/terminal/describe-links.ts';
import { type Column, printBytes, printDuration } from '../../../clients/terminal/print.ts';
import type { EdgeStatus, Warmup } from '../../../contracts/admin/edge-service.ts';
import { printAtEdge } from '../../common/at-edge.ts';
import { followProgress } from '../../common/progress.ts';
import { adviceOf, type Printing } from '../../common/store-advice.ts';
import { describePins } from '../edge-pins.ts';
import { defineCommand } from '../options/table.ts';

const edgeArgument = { name: 'name', text: 'name of the edge' };

const add = defineCommand({
  name: 'edge add',
  text: 'let a new edge read some buckets, and print its token and its access key',
  arguments: [edgeArgument],
  options: ['edgeBuckets', 'dir', 'json'],
  run: async ({ args: [name = ''], options: { edgeBuckets: buckets = [], dir } }, { connect, output }) => {
    const edge = await connect(dir).addEdge({ name, buckets });
    const isLocal = edge.addresses.every((address) => /^(127\.|\[::1\]|localhost:)/.test(address));
    output.value(
      edge,
      () =>
        `Edge ${name} may read ${edge.buckets.join(', ')}. Run this on its machine, with the disk space that it may ` +
        `use:\n\n  ${sh`copyset edge serve --budget 100GiB --token ${edge.token}`}\n\n` +
        'To use the token on several machines, add --member-listen 0.0.0.0:9006 on each.\n\n' +
        'Applications can keep their own keys. This key also works while the link is down, but only at the edge, ' +
        'and not for encrypted objects:\n\n' +
        `  AWS_ACCESS_KEY_ID=${edge.accessKeyId}\n  AWS_SECRET_ACCESS_KEY=${edge.secretAccessKey}\n\n` +
        'Neither is shown again.\n\n' +
        'Whoever controls a machine with this token can list these buckets and read their unencrypted objects. ' +
        "Tenants who distrust each other's machines need default encryption or separate edges.\n" +
        (isLocal
          ? `This site listens at ${edge.addresses.join(', ')}. For other machines, restart it with --site-listen, ` +
            'and give the edge that address with --upstream.\n'
          : ''),
    );
    return exitCodes.ok;
  },
});

const list = defineCommand({
  name: 'edge ls',
  text: 'list the edges of this site, and the members of its fleets',
  arguments: [],
  options: ['dir', 'json'],
  run: async ({ options: { dir } }, { connect, output }) => {
    const { edges = [] } = await connect(dir).status({});
    output.rows(edges, columns);
    if (!output.lines) output.value(edges, () => describeFleets(edges) + describePins(edges));
    return exitCodes.ok;
  },
});

const set = defineCommand({
  name: 'edge set',
  text: 'change the buckets that an edge may read',
  arguments: [edgeArgument],
  options: ['edgeBuckets', 'force', 'dir', 'json'],
  run: async ({ args: [name = ''], options: { edgeBuckets: buckets = [], force, dir } }, { connect, output }) => {
    const edge = await connect(dir).setEdge({ name, buckets, ...(force && { force }) });
    output.value(edge, () => `Edge ${name} may read ${edge.buckets.join(', ')}.\n`);
    return exitCodes.ok;
  },
});

const remove = defineCommand({
  name: 'edge rm',
  text: 'revoke the token and the access key of an edge, even if it is unreachable',
  arguments: [edgeArgument],
  options: ['dir', 'json'],
  question: ({ args: [name] }) => `Remove the edge ${name}, and revoke its token and its access key?`,
  run: async ({ args: [name = ''], options: { dir } }, { connect, output }) => {
    output.value(
      await connect(dir).removeEdge({ name }),
      () => `Edge ${name} gets nothing more from this site. It keeps what it has cached until it calls again.\n`,
    );
    return exitCodes.ok;
  },
});

export const edgeCommands: readonly Command[] = [add, list, set, remove];

const ifKnown = (value: number | undefined, print: (value: number) => string) =>
  value === undefined ? '' : print(value);

const columns: readonly Column<EdgeStatus>[] = [
  { head: 'EDGE', cell: ({ name }) => name },
  { head: 'STATE', cell: ({ state }) => state },
  {
    head: 'LAST REPORT',
    cell: ({ lastContactMs }) => ifKnown(lastContactMs, (ms) => `${printDuration(systemClock.wallMs() - ms)} ago`),
  },
  { head: 'VIEW AGE', cell: ({ viewAgeMs }) => ifKnown(viewAgeMs, printDuration), right: true },
  { head: 'USED', cell: ({ usedBytes }) => ifKnown(usedBytes, printBytes), right: true },
  { head: 'PINNED', cell: ({ pinnedBytes }) => ifKnown(pinnedBytes, printBytes), right: true },
  { head: 'BUDGET', cell: ({ budgetBytes }) => ifKnown(budgetBytes, printBytes), right: true },
  {
    head: 'BUCKETS',
    cell: ({ buckets, deletedBuckets = [] }) =>
      [...buckets, ...deletedBuckets.map((name) => `${name} (deleted)`)].join(', '),
  },
];

/** The line of `status` at the upstream. It is empty if there are no edges. */
export function describeEdges(edges: readonly EdgeStatus[] = []): string {
  const connected = edges.filter(({ state }) => state === 'connected').length;
  const facts = [`${connected} of ${edges.length} connected`, ...describeSaved(edges)];
  return edges.length === 0 ? '' : `Edges: ${facts.join('; ')}; see \`copyset edge ls\`\n`;
}

export async function showEdge(
  dir: string,
  { connect, output }: CommandContext,
  printing: Printing,
): Promise<ExitCode> {
  const status = await connect(dir).statusAtEdge({});
  output.value(status, () => printAtEdge({ ...status, ...adviceOf(status, printing) }));
  return status.problems.length === 0 ? exitCodes.ok : exitCodes.notMet;
}

export async function warmEdge(dir: string, warmup: Warmup, context: CommandContext): Promise<ExitCode> {
  const progress = context.connect(dir).warmEdge(warmup);
  if (warmup.action === 'pin') return followProgress(progress, context);
  for await (const { done: cachedBytes, total: bytes = 0 } of progress) {
    const verb = warmup.action === 'check' ? 'The edge has' : 'Unpinned. The edge had';
    context.output.value({ cachedBytes, bytes }, () => `${verb} ${printBytes(cachedBytes)} of ${printBytes(bytes)}.\n`);
  }
  return exitCodes.ok;
}
