/**
 * Compares Copyset with other object stores: `npm run bench:peers -- [--quick] [--json] [--repeats N] [--seconds S]
 * [--only NAME,...] [--encrypted] [--dir PATH] [--write]`. `--encrypted` compares only large objects with SSE-S3.
 * `--write` also saves the results in docs/benchmarks-peers.json. A run needs about 40 GB in `--dir`.
 */

import { writeFile } from 'node:fs/promises';
import { parseArgs } from 'node:util';
import { MiB } from '../../src/base/units.ts';
import { type CommonOptions, commonOptions, optionsOrExit, readCommon } from '../command-line.ts';
import { writeResult } from '../results-file.ts';
import { measured, prepareContenders } from '../run/measured.ts';
import { peerRows, peerTable, summaryRows, summaryTable } from './report.ts';
import { peerWorkloads } from './workloads.ts';

const names = ['copyset-1', 'copyset-3', 'nginx', 'minio', 'versitygw', 'rclone', 'garage', 'seaweedfs', 'fio'];
const defaultNames = ['copyset-1', 'fio', 'minio', 'versitygw', 'garage', 'seaweedfs'];
const encryptedNames = ['copyset-encrypted', 'minio-encrypted'];
const defaults = { repeats: 3, seconds: 1.5, quickSeconds: 0.2 };

const resultsJson = new URL('../../docs/benchmarks-peers.json', import.meta.url);

type Options = CommonOptions & { readonly only: readonly string[] | undefined; readonly isEncrypted: boolean };

function readOptions(args: readonly string[]): Options {
  const { values } = parseArgs({
    args: [...args],
    options: { ...commonOptions, only: { type: 'string' }, encrypted: { type: 'boolean' } },
  });
  const only = values.only?.split(',');
  const unknown = only?.find((name) => !names.includes(name));
  if (unknown !== undefined) throw new Error(`--only names "${unknown}"; there are: ${names.join(', ')}`);
  return { ...readCommon(values, defaults), only, isEncrypted: values.encrypted === true };
}

async function main({ only, isEncrypted, quick, json, write, repeats, cellMs, dir }: Options): Promise<void> {
  const ready = await prepareContenders(isEncrypted ? encryptedNames : (only ?? defaultNames));
  const asked = peerWorkloads(quick)
    .filter(({ bytes, kind }) => !isEncrypted || (bytes === 64 * MiB && kind !== 'get-new'))
    .map((workload) => ({
      workload,
      of: ready.names.filter((name) => name !== 'fio' || workload.kind === 'get-cold'),
    }));
  const { samples, ran, about, ...result } = await measured({
    names: ready.names,
    asked,
    repeats,
    cellMs,
    dir,
    fresh: false,
  });
  const rows = peerRows(
    samples,
    ran.map(({ server }) => server),
  );
  const summary = summaryRows(samples, rows);
  const durable = ran
    .filter(({ contender }) => contender !== 'fio')
    .map(({ server, durable: how }) => `${server}: ${how}`);
  const missing = Object.entries({ ...ready.missing, ...result.missing }).map(([who, why]) => `without ${who}: ${why}`);
  const notes = ['durable when it acknowledges (seen by strace):', ...durable, '', ...missing];
  const tables = isEncrypted ? [peerTable(rows)] : [summaryTable(summary), '', peerTable(rows)];
  const printed = [...tables, '', ...about, '', ...notes].join('\n');
  const results = { day: new Date().toISOString().slice(0, 10), about, durable, missing, summary, rows };
  console.log(json ? JSON.stringify(results) : printed);
  if (!write) return;
  await writeResult(isEncrypted ? 'encrypted' : 'peers', printed);
  if (!isEncrypted) await writeFile(resultsJson, `${JSON.stringify(results, undefined, 2)}\n`);
}

if (import.meta.main) await main(optionsOrExit(readOptions));
