/** The `copyset edge` commands, and what `status` and `warmup` do for edges. */

import { resolve } from 'node:path';
import { systemClock } from '../../../base/clock.ts';
import { printAddress } from '../../../base/config/value.ts';
import { sh } from '../../../base/shell.ts';
import {
  type Command,
  type CommandContext,
  defineCommand,
  type ExitCode,
  exitCodes,
} from '../../../clients/terminal/command.ts';
import { describeFleets } from '../../../clients/terminal/describe-fleet.ts';
import { describeFront } from '../../../clients/terminal/describe-front.ts';
import { describeSaved } from '../../../clients/terminal/describe-links.ts';
import { type Column, printBytes, printDuration, printTable } from '../../../clients/terminal/print.ts';
import { isEdgeDirectory } from '../../../contracts/admin/edge-directory.ts';
import type { EdgeStatus, StatusAtEdge, Warmup } from '../../../contracts/admin/edge-service.ts';
import { tlsOf } from '../../../server/server-options.ts';
import { followProgress } from '../../common/progress.ts';
import { adviceOf, type Printing } from '../../common/store-advice.ts';
import { serveDefaults } from '../../server/commands/serve.ts';
import { runEdge } from '../../server/serving.ts';
import { describePins } from '../edge-pins.ts';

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

const serverNames = [
  ...(['dir', 'token', 'budget', 'upstream', 'listen', 'metricsListen', 'tlsCert', 'tlsKey', 'tlsClientCa'] as const),
  ...(['hostDomains', 'trustedProxies', 'region', 'memoryBytes', 'drainTimeoutMs', 'logLevel'] as const),
  ...(['threads', 'hubApi', 'hubApiBuckets', 'publicMaxAgeMs'] as const),
  ...(['memberListen', 'memberAddress', 'machine', 'encryptBlocks'] as const),
];

const serve = defineCommand({
  name: 'edge serve',
  text: 'serve the buckets of another site from a cache on this machine',
  arguments: [],
  options: ['json', ...serverNames],
  inFile: serverNames,
  defaults: serveDefaults,
  run: async ({ options }, { output, terminal }) => {
    const own = { budgetBytes: options.budget, upstream: options.upstream?.map(printAddress) };
    const onReady = (status: StatusAtEdge) => output.value({ ...status, pid: process.pid }, () => printAtEdge(status));
    return runEdge({ ...options, ...own, directory: resolve(options.dir), tls: tlsOf(options) }, { terminal, onReady });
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

export const edgeCommands: readonly Command[] = [add, serve, list, set, remove];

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

/** Whether the command is meant for the edge in this directory. */
export function isAtEdge(dir: string, { adminUrls }: CommandContext): boolean {
  return adminUrls.length === 0 && isEdgeDirectory(dir);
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

function printAtEdge(status: StatusAtEdge & { readonly warnings?: readonly string[] }): string {
  const {
    summary,
    version,
    endpoint,
    upstream,
    usedBytes,
    budgetBytes,
    buckets,
    pins,
    problems,
    warnings = [],
  } = status;
  const bucketColumns: readonly Column<(typeof buckets)[number]>[] = [
    { head: 'BUCKET', cell: ({ name }) => name },
    { head: 'VIEW', cell: ({ viewAgeMs: ms }) => (ms === undefined ? 'not listed yet' : `${printDuration(ms)} old`) },
  ];
  const pinColumns: readonly Column<(typeof pins)[number]>[] = [
    { head: 'PIN', cell: ({ bucket, prefix }) => `s3://${bucket}/${prefix}` },
    { head: 'CACHED', cell: ({ bytes, missingBytes }) => printBytes(bytes - missingBytes), right: true },
    { head: 'OF', cell: ({ bytes }) => printBytes(bytes), right: true },
  ];
  return [
    `${summary}\nCopyset ${version} is serving at ${endpoint}; the upstream is ${upstream.join(', ')}\n`,
    describeFront(status.front),
    `Cache: ${printBytes(usedBytes)} of ${printBytes(budgetBytes)} used\n`,
    ...describeSaved([status]).map((saved) => `Link: ${saved}\n`),
    printFleetAtMember(status),
    buckets.length === 0 ? '' : `\n${printTable(bucketColumns, buckets)}`,
    pins.length === 0 ? '' : `\n${printTable(pinColumns, pins)}`,
    problems.length === 0 ? '' : `\nProblems:\n${problems.map((problem) => `  ${problem}\n`).join('')}`,
    warnings.length === 0 ? '' : `\nWarnings:\n${warnings.map((warning) => `  ${warning}\n`).join('')}`,
  ].join('');
}

/** A fleet can have hundreds of members, so only those with a fault get a line. */
function printFleetAtMember({ fleet, bytesFrom }: StatusAtEdge): string {
  if (fleet === undefined) return '';
  const { member, members } = fleet;
  const place = members.some(({ name }) => name === member)
    ? `is member ${member} in a fleet of ${members.length}`
    : `is not listed by its upstream yet, so no other member calls ${member}`;
  const [site, others, disk] = [bytesFrom.site, bytesFrom.members, bytesFrom.disk].map((bytes) => printBytes(bytes));
  const faulty = members.filter(({ state }) => state !== 'up');
  return [
    `Read: ${site} from the site, ${others} from other members, ${disk} from the disk\n`,
    `Fleet: this machine ${place}\n`,
    ...faulty.map(({ name, address, state }) => `  ${name} at ${address}: ${state}\n`),
  ].join('');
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
