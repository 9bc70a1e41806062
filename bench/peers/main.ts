/**
 * Compares Copyset with other object stores: `npm run bench -- peers [--quick] [--json] [--repeats N] [--seconds S]
 * [--only NAME,...] [--workloads TEXT,...] [--dir PATH] [--write]`. Names that end in `-tls` use TLS.
 * `--workloads` keeps the workloads whose names contain one of the texts. `--write` also saves the results in
 * docs/benchmarks-peers.json. A run needs about 60 GB in `--dir`.
 */

import { writeFile } from 'node:fs/promises';
import { parseArgs } from 'node:util';
import { type CommonOptions, commonOptions, optionsOrExit, readCommon } from '../command-line.ts';
import { writeResult } from '../results-file.ts';
import { measured, prepareContenders } from '../run/measured.ts';
import { overTls, type Workload } from '../run/workload.ts';
import { peerRows, peerTable, summaryRows, summaryTable } from './report.ts';
import { peerWorkloads } from './workloads.ts';

/** Garage has no TLS. */
const tlsNames = ['copyset-tls', 'nginx-tls', 'minio-tls', 'versitygw-tls', 'seaweedfs-tls'];
const plainNames = ['copyset-1', 'copyset-3', 'nginx', 'minio', 'versitygw', 'rclone', 'garage', 'seaweedfs', 'fio'];
const names = [...plainNames, ...tlsNames];
const defaultNames = [...tlsNames, 'copyset-1', 'fio', 'minio', 'versitygw', 'garage', 'seaweedfs'];
const defaults = { repeats: 3, seconds: 1.5, quickSeconds: 0.2 };

const resultsJson = new URL('../../docs/benchmarks-peers.json', import.meta.url);

type Options = CommonOptions & {
  readonly only: readonly string[] | undefined;
  readonly workloads: readonly Workload[];
};

function readOptions(args: readonly string[]): Options {
  const { values } = parseArgs({
    args: [...args],
    options: {
      ...commonOptions,
      only: { type: 'string' },
      workloads: { type: 'string' },
    },
  });
  const only = values.only?.split(',');
  const unknown = only?.find((name) => !names.includes(name));
  if (unknown !== undefined) throw new Error(`--only names "${unknown}"; there are: ${names.join(', ')}`);
  const texts = values.workloads?.split(',') ?? [''];
  const workloads = peerWorkloads(values.quick).filter(({ name }) => texts.some((each) => name.includes(each)));
  if (workloads.length === 0) throw new Error('--workloads matches no workload; try "GET", "4 KiB" or "LIST"');
  return { ...readCommon(values, defaults), only, workloads };
}

/** Clients sign chunks only without TLS, and reads from the disk would mostly measure the cipher. */
function isMeasured(name: string, { kind }: Workload): boolean {
  if (name === 'fio') return kind === 'get-cold';
  if (name === 'nginx-tls') return kind === 'get';
  return !tlsNames.includes(name) || !['get-cold', 'get-new', 'put-signed-chunks'].includes(kind);
}

async function main({ only, workloads, json, write, repeats, cellMs, dir }: Options): Promise<void> {
  const ready = await prepareContenders(only ?? defaultNames);
  const ask = (workload: Workload, isTls: boolean) => ({
    workload: isTls ? overTls(workload) : workload,
    of: ready.names.filter((name) => tlsNames.includes(name) === isTls && isMeasured(name, workload)),
  });
  const asked = [true, false]
    .flatMap((isTls) => workloads.map((workload) => ask(workload, isTls)))
    .filter(({ of }) => of.length > 0);
  const { samples, ran, about, ...result } = await measured({
    names: ready.names,
    asked,
    repeats,
    cellMs,
    dir,
  });
  const rows = peerRows(
    samples,
    ran.map(({ server }) => server),
  );
  const summary = summaryRows(samples, rows);
  const durable = ran
    .filter(({ contender }) => contender !== 'fio' && !tlsNames.includes(contender))
    .map(({ server, durable: how }) => `${server}: ${how}`);
  const missing = Object.entries({ ...ready.missing, ...result.missing }).map(([who, why]) => `without ${who}: ${why}`);
  const notes = ['durable when it acknowledges (seen by strace):', ...durable, '', ...missing];
  const printed = [summaryTable(summary), '', ...about, '', ...notes].join('\n');
  const results = { day: new Date().toISOString().slice(0, 10), about, durable, missing, summary, rows };
  console.log(json ? JSON.stringify(results) : `${peerTable(rows)}\n\n${printed}`);
  if (!write) return;
  await writeResult('peers', printed);
  await writeFile(resultsJson, `${JSON.stringify(results, undefined, 2)}\n`);
}

if (import.meta.main) await main(optionsOrExit(readOptions));
