/**
 * Saves and loads checkpoints over TLS as boto3 does, and compares the servers' CPU time with MinIO's.
 *
 *   npm run bench -- transfers [--only ROW,...] [--mib N] [--part-mib N] [--aws-cli] [--seconds S] [--warm-ups N]
 *                              [--repeats N] [--threads N] [--quick] [--baseline DIR]... [--no-minio] [--no-wait]
 *                              [--profile DIR] [--dir PATH] [--json] [--write]
 *
 *   --only       up, up-no-md5, up-cli, up-coded, up-coded-no-md5, up-site, up-site-no-md5, up-site-coded,
 *                up-site-coded-no-md5, up-encrypted, down, down-degraded, down-site, down-encrypted, down-fleet,
 *                down-fleet-first, put-1mib, put, get, put-busy, get-busy, idle, idle-site
 *   --mib        The size of a cell of large transfers. The default is 512.
 *   --part-mib   The size of a part of an upload, and of a range of a download. The default is 8.
 *   --aws-cli    Transfers the checkpoints with the AWS CLI 2 itself, instead of sending recorded requests.
 *   --seconds    The length of a cell of small requests. The default is 1.5. Idle stores get five times as long.
 *   --warm-ups   The number of cells that are not measured, in which the compiler does its work. The default is 4.
 *   --threads    The data threads of each server. The default is 1.
 *   --baseline   Also measures the Copyset in another clone, whose packages are installed.
 *   --no-wait    Does not wait for an idle machine before each cell.
 *   --profile    Runs one more cell under `perf`, and writes the costliest functions of each kind of thread to DIR.
 *
 * A run needs about 20 GB in `--dir`, and 12 GB more for each baseline.
 */

import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { basename, join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { MiB } from '../../src/base/units.ts';
import { programsOf } from '../../test/project/deploy/conda.ts';
import { whyNoEtcd } from '../../tools/engines/etcd.ts';
import { root as ownRoot } from '../../tools/process.ts';
import { commonOptions, optionsOrExit, readCommon, wholeNumber } from '../command-line.ts';
import { loadProgram } from '../load/program.ts';
import { loadText, machine } from '../machine.ts';
import { cacheFolder, installPeer } from '../peers/packages.ts';
import { writeResult } from '../results-file.ts';
import { restartInIsolation } from './isolation.ts';
import { measure, measureWhole, type Sample, waitForIdleMachine } from './measure.ts';
import { profile, profilingEnvironment } from './profile.ts';
import { linesOf, ownName, peerName, type Result, tablesOf } from './report.ts';
import { type Row, rows } from './rows.ts';
import { type Place, type Store, startCopyset, startMinio } from './stores.ts';

type Options = ReturnType<typeof readOptions>;
type Contender = { readonly name: string; readonly start: (row: Row, place: Place) => Promise<Store> };

function readOptions(args: readonly string[]) {
  const { values } = parseArgs({
    args: [...args],
    allowNegative: true,
    options: {
      ...commonOptions,
      only: { type: 'string' },
      mib: { type: 'string' },
      'part-mib': { type: 'string', default: '8' },
      'aws-cli': { type: 'boolean', default: false },
      'warm-ups': { type: 'string' },
      threads: { type: 'string', default: '1' },
      baseline: { type: 'string', multiple: true, default: [] },
      minio: { type: 'boolean', default: true },
      wait: { type: 'boolean', default: true },
      profile: { type: 'string' },
    },
  });
  const chosen = (values.only?.split(',') ?? Object.keys(rows)).map((id) => {
    const row = rows[id];
    if (row === undefined) throw new Error(`--only names "${id}"; there are: ${Object.keys(rows).join(', ')}`);
    return { ...row, id };
  });
  return {
    ...values,
    ...readCommon(values, { repeats: 3, seconds: 1.5, quickSeconds: 0.3 }),
    chosen,
    cellBytes: wholeNumber('--mib', Number(values.mib ?? (values.quick ? 64 : 512))) * MiB,
    partBytes: wholeNumber('--part-mib', Number(values['part-mib'])) * MiB,
    warmUps: wholeNumber('--warm-ups', Number(values['warm-ups'] ?? (values.quick ? 1 : 4))),
    clones: values.baseline.map(readBaseline),
  };
}

/** Returns the absolute path, with a slash at its end. Throws if Copyset cannot run there. */
function readBaseline(clone: string): string {
  if (existsSync(`${clone}/bin/copyset.mjs`) && existsSync(`${clone}/node_modules`)) return `${resolve(clone)}/`;
  throw new Error(`--baseline ${clone} must be a clone of Copyset in which \`npm ci\` has run`);
}

/** Every row gets new stores. They take turns, so that a change of the machine's speed affects them alike. */
async function measureRow(
  row: Options['chosen'][number],
  contenders: readonly Contender[],
  options: Options & { readonly signal: AbortSignal; readonly awsProgram: string | undefined },
): Promise<Result> {
  await using stack = new AsyncDisposableStack();
  const running = await Array.fromAsync(contenders, async ({ name, start }) => {
    const folder = await mkdtemp(resolve(options.dir, 'copyset-bench-transfers-'));
    stack.defer(() => rm(folder, { recursive: true }));
    const store = await start(row, { folder, stack });
    const load = { program: loadProgram(cacheFolder()), under: [], planFolder: folder, print: console.error };
    const awsCli = options.awsProgram === undefined ? undefined : { program: options.awsProgram, folder };
    const cell = await row.work.prepare(store, { ...options, ...load, awsCli });
    return { name, store, cell, samples: [] as Sample[] };
  });
  // MinIO comes last, which gives its nodes time. Right after their start, they sometimes refuse a part.
  for (const { name, cell } of running) {
    // MinIO has no compiler, and small requests have a warm-up of their own.
    const warmUps = name !== peerName && row.work.kind === 'bytes' ? options.warmUps : 1;
    for (let round = 0; round < warmUps; round++) {
      options.signal.throwIfAborted();
      await cell.before?.();
      await cell.run();
    }
  }
  for (let round = 0; round < options.repeats; round++) {
    for (const { store, cell, samples } of running) {
      options.signal.throwIfAborted();
      await cell.before?.();
      if (options.wait) await waitForIdleMachine(options.dir);
      samples.push(await (row.work.kind === 'seconds' ? measureWhole : measure)(store, cell));
    }
  }
  if (options.profile !== undefined) {
    await mkdir(options.profile, { recursive: true });
    for (const { name, store, cell } of running)
      if (name !== peerName) await profile(store, cell, join(options.profile, `${row.id}-${name}`));
  }
  return { row, samples: Object.fromEntries(running.map(({ name, samples }) => [name, samples])) };
}

async function main(options: Options): Promise<void> {
  const { chosen, clones, threads, warmUps, repeats, cellBytes, partBytes, cellMs } = options;
  // The programs are installed first, because a private network reaches no registry.
  const minio = options.minio ? await installPeer('minio') : undefined;
  if (minio && 'missing' in minio) throw new Error(`MinIO is missing: ${minio.missing}. Add --no-minio to go without`);
  const aws = options['aws-cli'] ? await programsOf('awscli-2', ['awscli=2']) : undefined;
  if (aws && 'missing' in aws) throw new Error(`The AWS CLI is missing: ${aws.missing}`);
  const awsProgram = aws && join(aws.bin, 'aws');
  const whyNoSite = chosen.some(({ layout }) => layout === 'site') ? whyNoEtcd() : undefined;
  if (whyNoSite !== undefined) throw new Error(whyNoSite);
  restartInIsolation();

  const environment = options.profile === undefined ? [] : profilingEnvironment;
  const contenders = [ownRoot, ...clones].map(
    (root, at): Contender => ({
      name: at === 0 ? ownName : basename(root),
      start: (row, place) => startCopyset(row, place, { root, threads, environment }),
    }),
  );
  if (minio) contenders.push({ name: peerName, start: (row, place) => startMinio(row, place, minio.program) });
  const ending = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => ending.abort(new Error(`ended by ${signal}`)));
  const loadBefore = loadText();
  const results: Result[] = [];
  for (const row of chosen) {
    const compared = contenders.filter(({ name }) => name !== peerName || !row.withoutMinio);
    const result = await measureRow(row, compared, { ...options, signal: ending.signal, awsProgram });
    results.push(result);
    if (chosen.length > 1) for (const line of linesOf(result)) console.error(line.join(' | '));
  }
  const about = [
    `warm-ups: ${warmUps}, repeats: ${repeats}, cells of ${cellBytes / MiB} MiB or ${cellMs / 1000} s`,
    `parts of ${partBytes / MiB} MiB${aws ? ' from the AWS CLI' : ''}, --threads ${threads}`,
    ...(minio ? [`MinIO ${minio.version}`] : []),
    machine(),
    `load average before ${loadBefore}`,
  ].join('; ');
  const printed = `${tablesOf(results)}\n\n${about}`;
  console.log(options.json ? JSON.stringify({ about, results }) : printed);
  if (options.write) await writeResult('transfers', printed);
}

await main(optionsOrExit(readOptions));
