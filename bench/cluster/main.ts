/**
 * Measures how a site scales, and compares it with other clusters. It needs root.
 *
 *   npm run bench -- cluster [--quick] [--json] [--write] [--repeats N] [--seconds S] [--scaling-seconds S]
 *                            [--only NAME,...] [--workloads TEXT,...] [--catalog etcd|postgres] [--dir PATH]
 *                            [--tls on|off]
 *
 * `--only` selects sites for scaling and stores for the comparison. `--workloads` keeps the workloads whose names
 * contain one of the texts. The comparison runs with and without TLS, unless `--tls` chooses. `--write` replaces the
 * sections of the parts that ran.
 */
import { readFile, writeFile } from 'node:fs/promises';
import { parseArgs } from 'node:util';
import { MiB } from '../../src/base/units.ts';
import { type DatabaseKind, etcdMembers, patroniPair } from '../../test/store/cluster/machines/databases.ts';
import { Network, whyNoNetwork } from '../../test/store/cluster/machines/network.ts';
import { commonOptions, optionsOrExit, readCommon, wholeNumber } from '../command-line.ts';
import { loadText, machine } from '../machine.ts';
import { installPeer } from '../peers/packages.ts';
import { peerRows, peerTable, summaryRows, summaryTable } from '../peers/report.ts';
import { writeResult } from '../results-file.ts';
import { overTls } from '../run/workload.ts';
import { certificateFor } from './certificate.ts';
import { addNodes, type Cluster, untilWritable } from './cluster.ts';
import { type ClusterSample, clusterWorkloads, compare } from './compare.ts';
import { startCopyset } from './copyset-site.ts';
import { type IdleRow, measureIdle } from './idle.ts';
import { otherStores } from './other-stores.ts';
import { idleTable, requestCosts, requestCostTable, scalingTable } from './report.ts';
import { measureReads, measureWrites, prepareScaling, type ScalingRow, writers } from './scaling.ts';

const siteSizes: Readonly<Record<string, number>> = { 'scaling-3': 3, 'scaling-6': 6 };
const names = [...Object.keys(siteSizes), 'copyset', ...Object.keys(otherStores)];
const catalogs: Readonly<Record<string, DatabaseKind>> = { etcd: etcdMembers, postgres: patroniPair };
const resultsFile = new URL('../../docs/benchmarks-cluster.json', import.meta.url);

function readOptions(args: readonly string[]) {
  const text = { type: 'string' } as const;
  const options = { ...commonOptions, only: text, workloads: text, catalog: text, tls: text, 'scaling-seconds': text };
  const { values } = parseArgs({ args: [...args], options });
  const only = values.only?.split(',') ?? names;
  const unknown = only.find((name) => !names.includes(name));
  if (unknown !== undefined) throw new Error(`--only names "${unknown}"; there are: ${names.join(', ')}`);
  const catalog = catalogs[values.catalog ?? 'etcd'];
  if (catalog === undefined) throw new Error('--catalog must be etcd or postgres');
  if (![undefined, 'on', 'off'].includes(values.tls)) throw new Error('--tls must be on or off');
  const tlsModes = values.tls === undefined ? [true, false] : [values.tls === 'on'];
  const texts = values.workloads?.split(',') ?? [''];
  const workloads = clusterWorkloads(values.quick).filter(({ name }) => texts.some((each) => name.includes(each)));
  if (workloads.length === 0) throw new Error('--workloads matches no workload; try "GET", "4 KiB" or "LIST"');
  const scalingSeconds = wholeNumber('--scaling-seconds', Number(values['scaling-seconds'] ?? (values.quick ? 6 : 48)));
  const common = readCommon(values, { repeats: 3, seconds: 1.5, quickSeconds: 0.5 });
  return { ...common, only, catalog, workloads, tlsModes, scalingMs: scalingSeconds * 1000 };
}

type Options = ReturnType<typeof readOptions>;

const created: Network[] = [];
let isInterrupted = false;

async function createNetwork(): Promise<Network> {
  const network = await Network.create();
  created.push(network);
  return network;
}

/** Deletes the files of all machines, which can be many gigabytes. The running measurement then fails. */
async function interrupt(): Promise<void> {
  isInterrupted = true;
  process.on('uncaughtException', () => undefined);
  await Promise.allSettled(created.map((network) => network[Symbol.asyncDispose]()));
  process.exit(130);
}

/** The link is the limit here, and not the machine, so the sites may run at the same time. */
async function measureScaling({ only, catalog, scalingMs }: Options) {
  const [scaling, idle]: [ScalingRow[], IdleRow[]] = [[], []];
  for (const count of only.flatMap((name) => siteSizes[name] ?? [])) {
    console.error(`Measuring ${count} nodes with limited links`);
    await using network = await createNetwork();
    const site = await startCopyset(network, { count, catalog });
    idle.push(await measureIdle(site, scalingMs / 4));
    await prepareScaling(site);
    scaling.push(await measureReads(site, scalingMs));
    for (const clients of writers) scaling.push(await measureWrites(site, clients, scalingMs));
  }
  return { scaling, idle };
}

/** Installs the other stores, which must happen before this process leaves the real network. */
async function installOthers({ only }: Options) {
  const installed = [];
  for (const [name, store] of Object.entries(otherStores).filter(([each]) => only.includes(each))) {
    const found = await installPeer(store.package);
    if ('missing' in found) throw new Error(`${name} cannot be installed: ${found.missing}. Leave it out with --only.`);
    installed.push({ name, store, ...found });
  }
  return installed;
}

type Others = Awaited<ReturnType<typeof installOthers>>;

/** Each size of large objects gets new clusters. No store frees overwritten data soon enough to spare the disk. */
async function compareClusters(options: Options, others: Others) {
  const samples: ClusterSample[] = [];
  for (const isTls of options.tlsModes) {
    const all = isTls ? options.workloads.map(overTls) : options.workloads;
    for (const workloads of Map.groupBy(all, ({ bytes }) => (bytes < MiB ? 0 : bytes)).values()) {
      await using networks = new AsyncDisposableStack();
      const clusters = await startClusters(networks, { ...options, isTls }, others);
      if (clusters.size > 0) samples.push(...(await compare(clusters, workloads, options)));
    }
  }
  const rows = peerRows(samples, [...new Set(samples.map(({ server }) => server))]);
  return { summary: summaryRows(samples, rows), rows, costs: requestCosts(samples) };
}

async function startClusters(
  networks: AsyncDisposableStack,
  { only, catalog, isTls }: Options & { readonly isTls: boolean },
  others: Others,
) {
  const clusters = new Map<string, Cluster>();
  if (only.includes('copyset'))
    clusters.set('copyset', await startCopyset(networks.use(await createNetwork()), { count: 3, catalog, isTls }));
  for (const other of others.filter(({ store }) => store.hasTls || !isTls)) {
    const cluster = await startOther(other, isTls);
    networks.use(cluster.network);
    clusters.set(other.name, cluster);
  }
  return clusters;
}

/** Tries again, because the nodes of SeaweedFS sometimes do not all find their master. */
async function startOther(other: Others[number], isTls: boolean, attempts = 4): Promise<Cluster> {
  const { store, program, version } = other;
  const network = await createNetwork();
  try {
    const nodes = await addNodes(network, 3);
    const tls = isTls ? await certificateFor(network, nodes) : undefined;
    const onlyWrites = store.onlyWrites ?? false;
    const cluster = { title: store.title(version), network, nodes, catalog: [], ca: tls?.pem, onlyWrites };
    await store.launch(program, nodes, tls);
    await untilWritable(cluster);
    return cluster;
  } catch (error) {
    await network[Symbol.asyncDispose]();
    if (attempts === 1 || isInterrupted) throw error;
    console.error(`${store.title(version)} did not start; trying again`);
    return await startOther(other, isTls, attempts - 1);
  }
}

/** Keeps the results of the parts that did not run. */
async function saveResults(results: object): Promise<void> {
  const before = JSON.parse(await readFile(resultsFile, 'utf8').catch(() => '{}')) as object;
  const rounded = (_: string, value: unknown) =>
    typeof value === 'number' && !Number.isInteger(value) ? Number(value.toPrecision(4)) : value;
  await writeFile(resultsFile, `${JSON.stringify({ ...before, ...results }, rounded, 2)}\n`);
}

const options = optionsOrExit(readOptions);
const missing = whyNoNetwork() ?? (await options.catalog.whyMissing());
if (missing !== undefined) {
  console.error(`this benchmark cannot run here: ${missing}`);
  process.exit(2);
}
process.env.TMPDIR = options.dir; // The machines keep their files in the temporary folder.
const others = await installOthers(options);
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void interrupt());
const loadBefore = loadText();
const { scaling, idle } = await measureScaling(options);
const { summary, rows, costs } = await compareClusters(options, others);
const load = `load average before ${loadBefore}, after ${loadText()}`;
const about = `catalog in ${options.catalog.name}; ${machine()}; ${load}`;
const effort = `median of ${options.repeats} runs of ${options.cellMs / 1000} s`;
const sections = [
  ['scaling', scaling.length > 0 ? [scalingTable(scaling)] : []],
  ['clusters', rows.length > 0 ? [summaryTable(summary), effort] : []],
] as const;
const details = [
  ...(rows.length > 0 ? [peerTable(rows)] : []),
  ...(costs.length > 0 ? [requestCostTable(costs)] : []),
  ...(idle.length > 0 ? [idleTable(idle)] : []),
];
const printed = [...sections.flatMap(([, parts]) => parts), ...details, about].join('\n\n');
const results = {
  ...(scaling.length > 0 && { scaling: { about, rows: scaling, idle } }),
  ...(rows.length > 0 && { clusters: { about: `${effort}; ${about}`, summary, rows, costs } }),
};
console.log(options.json ? JSON.stringify(results) : printed);
if (options.write) {
  for (const [name, parts] of sections) if (parts.length > 0) await writeResult(name, [...parts, about].join('\n\n'));
  await saveResults(results);
}
