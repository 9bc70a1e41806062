/**
 * Times the commands that people type, beside `mc` and s5cmd with MinIO, and a DataLoader of PyTorch beside boto3.
 *
 *   npm run bench -- commands [--only JOB,...] [--tls] [--nodes] [--files N] [--per-folder N] [--file-kb MIN-MAX]
 *                             [--large-mib N] [--program PATH] [--peers NAME,...] [--repeats N] [--quick] [--no-wait]
 *                             [--dir PATH] [--json] [--write]
 *
 *   --only       ls, up-small, down-small, sync-small, list, du, up-large, down-large, sync-large, import, copy-small,
 *                cat, loader. The uploads that these need run as well.
 *   --nodes      Three nodes with TLS instead of one server. Copyset stores three copies, and MinIO the code 3+3.
 *   --files      The number of small files. The default is 10,000 of 8-16 KB, with 100 in each folder.
 *   --large-mib  The size of the large file. The default is 1024.
 *   --program    The `copyset` of an installed package, instead of this clone's.
 *   --peers      mc, s5cmd, or none. The default is both.
 *   --no-wait    Does not wait for an idle machine before each job.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { MiB } from '../../src/base/units.ts';
import { programsOf } from '../../test/project/deploy/conda.ts';
import { formatFixed, formatWhole, median, medianOf } from '../../test/support/statistics.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { whyNoEtcd } from '../../tools/engines/etcd.ts';
import { root } from '../../tools/process.ts';
import { commonOptions, optionsOrExit, readCommon, wholeNumber } from '../command-line.ts';
import { bucket } from '../load/endpoint.ts';
import { machine } from '../machine.ts';
import { installPeer } from '../peers/packages.ts';
import { writeResult } from '../results-file.ts';
import { restartInIsolation } from '../transfers/isolation.ts';
import { measureWhole, waitForIdleMachine } from '../transfers/measure.ts';
import { startCopyset, startMinio } from '../transfers/stores.ts';
import { type Job, jobs, type Round, type Sizes, writeFiles } from './jobs.ts';
import { prepareLoader, runLoader } from './loader.ts';
import { copyset, environmentFor, mc, s5cmd, type Tool, time } from './tools.ts';

function readOptions(args: readonly string[]) {
  const [text, flag] = [{ type: 'string' }, { type: 'boolean', default: false }] as const;
  const sizeOptions = { files: text, 'per-folder': text, 'file-kb': text, 'large-mib': text };
  const own = { only: text, program: text, peers: text, tls: flag, nodes: flag, wait: { ...flag, default: true } };
  const options = { ...commonOptions, ...sizeOptions, ...own };
  const { values } = parseArgs({ args: [...args], allowNegative: true, options });
  const names = [...Object.keys(jobs), 'loader'];
  const named = values.only?.split(',') ?? names;
  if (named.some((name) => !names.includes(name))) throw new Error(`--only takes: ${names.join(', ')}`);
  const chosen = new Set(
    named.flatMap((name) => [name, ...(name === 'loader' ? ['up-small'] : (jobs[name]?.needs ?? []))]),
  );
  const [minKb = '', maxKb = minKb] = (values['file-kb'] ?? '8-16').split('-');
  const sizes: Sizes = {
    files: wholeNumber('--files', Number(values.files ?? (values.quick ? 500 : 10_000))),
    perFolder: wholeNumber('--per-folder', Number(values['per-folder'] ?? 100)),
    minBytes: wholeNumber('--file-kb', Number(minKb)) * 1000,
    maxBytes: wholeNumber('--file-kb', Number(maxKb)) * 1000,
    largeBytes: wholeNumber('--large-mib', Number(values['large-mib'] ?? (values.quick ? 32 : 1024))) * MiB,
  };
  const common = readCommon(values, { repeats: 3, seconds: 1, quickSeconds: 1 });
  return { ...values, ...common, chosen, sizes, peers: (values.peers ?? 'mc,s5cmd').split(',') };
}

type Options = ReturnType<typeof readOptions>;
type Programs = Awaited<ReturnType<typeof install>>;
/** The result of one round for each row and tool. */
type Samples = Record<string, Record<string, number>>;

const s5cmdVersion = '2.3.0';

async function install({ chosen }: Options) {
  const minio = await installPeer('minio');
  const [client, other] = [
    await programsOf('minio-client', ['minio-client']),
    await programsOf('s5cmd', [`s5cmd=${s5cmdVersion}`]),
  ];
  if ('missing' in minio || 'missing' in client || 'missing' in other)
    throw new Error('MinIO, mc and s5cmd come from conda-forge; install micromamba');
  const python = chosen.has('loader') ? await prepareLoader() : '';
  return { minio, mc: join(client.bin, 'mc'), s5cmd: join(other.bin, 's5cmd'), python };
}

async function startTools(options: Options, programs: Programs, folder: string, stack: AsyncDisposableStack) {
  const setup = { layout: options.nodes ? 'site' : 'single', withoutTls: !options.tls && !options.nodes } as const;
  const place = async () => ({ folder: await mkdtemp(join(folder, 'store-')), stack });
  const ours = await startCopyset(setup, await place(), { root, threads: 'auto', environment: [] });
  const hasPeers = !options.peers.includes('none');
  const minio = hasPeers ? await startMinio(setup, await place(), programs.minio.program) : undefined;
  const startOf = async (name: string, store: Tool['store'], ...program: string[]) => {
    const environment = await environmentFor(store, join(folder, name), minio ? [ours, minio] : [ours]);
    return { store, program, environment };
  };
  const own = options.program === undefined ? `${root}bin/copyset.mjs` : resolve(options.program);
  const peers = minio
    ? [mc(await startOf('mc', minio, programs.mc)), s5cmd(await startOf('s5cmd', minio, programs.s5cmd))]
    : [];
  // Our import reads what a peer has uploaded, so the peers come first.
  return [
    ...peers.filter(({ name }) => options.peers.includes(name)),
    await copyset(await startOf('copyset', ours, own), minio),
  ];
}

async function runRound(
  tools: readonly Tool[],
  options: Options & Programs,
  name: string,
  sizes: Sizes,
): Promise<Samples> {
  const local = await mkdtemp(join(options.dir, 'files-'));
  writeFiles(local, options.chosen.isDisjointFrom(new Set(['up-large', 'cat'])) ? { ...sizes, largeBytes: 0 } : sizes);
  const samples: Samples = {};
  const note = (row: string, tool: string, value: number) => {
    console.error(`${name}: ${row}, ${tool}: ${value.toFixed(2)}`);
    samples[row] = { ...samples[row], [tool]: value };
  };
  const roundOf = (tool: Tool): Round => ({
    ...sizes,
    local,
    remote: `${name}-${tool.name}`,
    ofMinio: `${name}-${tools[0]?.name}`,
  });
  for (const [id, job] of Object.entries(jobs).filter(([id]) => options.chosen.has(id))) {
    for (const tool of tools) {
      if (options.wait) await waitForIdleMachine(local);
      const seconds = await medianSeconds(job, tool, roundOf(tool));
      if (seconds !== undefined) note(id, tool.name, seconds);
    }
  }
  for (const { kind, tool, label } of options.chosen.has('loader') ? loaders(tools) : []) {
    const url = `s3://${bucket}/${roundOf(tool).remote}/small/`;
    // boto3 is so slow that fewer samples suffice.
    const wanted = {
      kind,
      url,
      environment: tool.environment,
      samples: sizes.files * (kind === 'boto3' ? 0.5 : 2),
      workers: 2,
    };
    const run = () =>
      runLoader(options.python, wanted).then(({ samples, seconds }) => ({ amount: samples / seconds, parts: samples }));
    if (options.wait) await waitForIdleMachine(local);
    const { amount, parts = 0, cpuSeconds } = await measureWhole(tool.store, { run });
    note('samples', label, amount);
    note('sample-cpu', label, (1e6 * cpuSeconds) / parts);
  }
  await rm(local, { recursive: true });
  return samples;
}

function loaders(tools: readonly Tool[]) {
  const [ours, peer] = [tools.at(-1) as Tool, tools.at(-2)];
  return [
    { kind: 'copyset', tool: ours, label: '`copyset.torch.Dataset`' } as const,
    { kind: 'boto3', tool: ours, label: 'boto3 with Copyset' } as const,
    ...(peer ? [{ kind: 'boto3', tool: peer, label: 'boto3 with MinIO' } as const] : []),
  ];
}

async function medianSeconds({ run, isShort }: Job, tool: Tool, round: Round): Promise<number | undefined> {
  return medianOf(await Array.fromAsync({ length: isShort ? 3 : 1 }, () => run(tool, round)));
}

function tablesOf(rounds: readonly Samples[]): string {
  const figure = (row: string, tool: string) => medianOf(rounds.map((samples) => samples[row]?.[tool]));
  const rows = Object.entries(jobs).flatMap(([id, { title, goal }]) => {
    const [ours, ...peers] = ['copyset', 'mc', 's5cmd'].map((tool) => figure(id, tool));
    if (ours === undefined) return [];
    const ratios = peers.map((peer) => formatFixed(peer && peer / ours, 2));
    return [[title, ...[ours, ...peers].map((seconds) => formatFixed(seconds, 2)), ...ratios, `${goal ?? ''}`]];
  });
  const commands = markdownTable(
    ['job', 'copyset s', 'mc s', 's5cmd s', 'mc / ours', 's5cmd / ours', 'goal for mc'],
    rows,
  );
  const loaded = Object.keys(rounds[0]?.samples ?? {}).map((label) => [
    label,
    ...['samples', 'sample-cpu'].map((row) => formatWhole(figure(row, label) ?? 0)),
  ]);
  const head = ['DataLoader', 'samples/s', "server's CPU µs per sample"];
  return loaded.length === 0 ? commands : `${commands}\n\n${markdownTable(head, loaded)}`;
}

async function main(given: Options): Promise<void> {
  // The programs are installed first, because a private network reaches no registry.
  const programs = await install(given);
  const whyNoSite = given.nodes ? whyNoEtcd() : undefined;
  if (whyNoSite !== undefined) throw new Error(whyNoSite);
  restartInIsolation();
  await using stack = new AsyncDisposableStack();
  const dir = await mkdtemp(resolve(given.dir, 'copyset-bench-commands-'));
  stack.defer(() => rm(dir, { recursive: true }));
  const options = { ...given, ...programs, dir };
  const { sizes, repeats } = options;
  const tools = await startTools(given, programs, dir, stack);
  const warmUp = { ...sizes, files: Math.ceil(sizes.files / 5), largeBytes: Math.min(sizes.largeBytes, 64 * MiB) };
  const warmed = new Set([...options.chosen].filter((name) => name !== 'loader'));
  await runRound(tools, { ...options, chosen: warmed, wait: false }, 'warm-up', warmUp);
  const rounds = await Array.fromAsync({ length: repeats }, (_, at) => runRound(tools, options, `round${at}`, sizes));
  const bare = () => time({ program: [process.execPath], environment: {} }, ['-e', '0']).then(({ seconds }) => seconds);
  const about = [
    `\`node -e 0\` takes ${formatFixed(median(await Array.fromAsync({ length: 5 }, bare)), 3)} s`,
    `${formatWhole(sizes.files)} files of ${sizes.minBytes / 1000}-${sizes.maxBytes / 1000} KB`,
    `one of ${sizes.largeBytes / MiB} MiB`,
    `rounds: ${repeats}`,
    `MinIO ${programs.minio.version}, s5cmd ${s5cmdVersion}`,
    machine(),
  ].join('; ');
  const printed = `${tablesOf(rounds)}\n\n${about}`;
  console.log(options.json ? JSON.stringify({ about, rounds }) : printed);
  const section = options.nodes ? 'commands-nodes' : options.tls ? 'commands-tls' : 'commands';
  if (options.write) await writeResult(section, printed);
}

await main(optionsOrExit(readOptions));
