/** The commands that bring work to its data. They load the module `scheduling` late, so that others start quickly. */

import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { createLog } from '../../../base/observe/log.ts';
import { counted } from '../../../base/text/counted.ts';
import { readTextFile } from '../../../base/text/text-file.ts';
import { type Command, exitCodes } from '../../../clients/terminal/command.ts';
import { printBytes, printCount, printTable } from '../../../clients/terminal/print.ts';
import type { LocatedObject, ServingNode } from '../../../contracts/admin/locality-service.ts';
import { stopSignal } from '../../common/catch-interrupts.ts';
import { parseS3Location } from '../../common/s3-location.ts';
import { defineCommand } from '../options/table.ts';
import { type DataLocation, type Holder, locateDataSet, pagesOf } from '../scheduling/data-set.ts';
import type { GivenWorker, ShardPlan } from '../scheduling/shard-plan.ts';

const dataSetArgument = { name: 'prefix', text: 's3://BUCKET, s3://BUCKET/PREFIX or s3://BUCKET/KEY' } as const;
/** The command keeps all files in memory, and prints them as one JSON document. */
const maxFiles = 1_000_000;

const locate = defineCommand({
  name: 'locate',
  text: 'show how much of a data set each node, zone and site holds',
  arguments: [dataSetArgument],
  options: ['dir', 'json'],
  run: async ({ args: [prefix = ''], options }, { connect, output }) => {
    const onProgress = (files: number) => output.progress(`Located ${counted(files, 'file')}`);
    const location = await locateDataSet(connect(options.dir), parseS3Location(prefix), { onProgress }).finally(() =>
      output.progress(''),
    );
    output.value(location, () => describeLocation(location));
    return exitCodes.ok;
  },
});

function describeLocation({ files, bytes, nodes, zones, sites, machines = [] }: DataLocation): string {
  const tableOf = (head: string, holders: readonly Holder[]) => {
    const columns = [
      { head, cell: ({ name }: Holder) => name },
      { head: 'HOLDS', cell: (holder: Holder) => printBytes(holder.bytes), right: true },
      { head: 'SHARE', cell: (holder: Holder) => printPercent(holder.bytes, bytes), right: true },
    ];
    return holders.length === 0 ? [] : [printTable(columns, holders)];
  };
  const total = `${counted(files, 'file')}, ${printBytes(bytes)}\n`;
  const stored = [...tableOf('NODE', nodes), ...tableOf('ZONE', zones), ...tableOf('SITE', sites)];
  return [total, ...stored, ...tableOf('PINNED ON', machines)].join('\n');
}

/** Rounds down, so that 100 % means everything. */
function printPercent(part: number, whole: number): string {
  return `${whole === 0 ? 100 : Math.floor((100 * part) / whole)} %`;
}

const shards = defineCommand({
  name: 'shards',
  text: 'assign the files of a data set to workers, balanced by size and near their data, and print that as JSON',
  arguments: [dataSetArgument],
  options: ['workers', 'previous', 'dir', 'json'],
  run: async ({ args: [prefix = ''], options }, { connect, output, terminal }) => {
    const { planShards, readPlan } = await import('../scheduling/shard-plan.ts');
    const dataSet = parseS3Location(prefix);
    const workers = await workersOf(options.workers);
    const path = options.previous;
    const previous = path === undefined ? [] : readPlan(await readDocument(path, JSON.parse), path);
    const files: LocatedObject[] = [];
    let nodes: readonly ServingNode[] = [];
    for await (const page of pagesOf(connect(options.dir), dataSet)) {
      files.push(...page.objects);
      nodes = page.nodes;
      output.progress(`Located ${counted(files.length, 'file')}`);
      if (files.length <= maxFiles) continue;
      const advice = 'Assign each of its directories separately, or pack the files into archives';
      throw new CopysetError('request.invalid', `${prefix} has more than ${printCount(maxFiles)} files. ${advice}`);
    }
    const plan = planShards({ files, nodes }, workers, previous);
    output.note(describePlan(plan, path !== undefined));
    const remote = workers.filter(({ machine }, at) => machine !== undefined && plan.workers[at]?.node === undefined);
    if (remote.length > 0)
      output.note(
        `No node is up on the machine of ${counted(remote.length, 'worker')}, such as ${remote[0]?.machine}.`,
      );
    terminal.out(`${JSON.stringify({ bucket: dataSet.bucket, ...plan }, undefined, output.lines ? 0 : 2)}\n`);
    return exitCodes.ok;
  },
});

async function workersOf(given: string | undefined): Promise<GivenWorker[]> {
  const { maxWorkers, readWorkers } = await import('../scheduling/shard-plan.ts');
  if (given !== undefined && !/^-?[\d.]+$/.test(given))
    return readWorkers(await readDocument(given, (await import('yaml')).parse), given);
  const length = Number(given);
  if (Number.isInteger(length) && length >= 1 && length <= maxWorkers)
    return Array.from({ length }, (_, rank) => ({ name: String(rank), weight: 1 }));
  const choices = `a number from 1 to ${printCount(maxWorkers)}, or a file that lists the workers`;
  throw new CopysetError('request.invalid', `--workers must be ${choices}`);
}

async function readDocument(path: string, parse: (text: string) => unknown): Promise<unknown> {
  const text = await readTextFile(path, { isStrict: true });
  try {
    return parse(text);
  } catch (cause) {
    throw new CopysetError('request.invalid', `cannot read ${path}: ${(cause as Error).message}`, { cause });
  }
}

function describePlan({ files, bytes, workers, maxFill, movedFiles }: ShardPlan, hasPrevious: boolean): string {
  const near = (level: 'node' | 'zone', field: 'bytesOnNode' | 'bytesInZone', where: string) => {
    const nearBytes = workers.reduce((sum, worker) => sum + worker[field], 0);
    const isKnown = workers.some((worker) => worker[level] !== undefined);
    return isKnown ? [`${printPercent(nearBytes, bytes)} of the bytes are ${where}.`] : [];
  };
  return [
    `${counted(files, 'file')} (${printBytes(bytes)}) for ${counted(workers.length, 'worker')}.`,
    `The fullest has ${maxFill.toFixed(2)} times its share${maxFill > 1.1 ? ', because files are not split' : ''}.`,
    ...near('node', 'bytesOnNode', "on their worker's machine"),
    ...near('zone', 'bytesInZone', "in their worker's zone"),
    ...(hasPrevious ? [`${counted(movedFiles, 'file')} moved.`] : []),
  ].join(' ');
}

const extender = defineCommand({
  name: 'extender',
  text: 'run a scheduler extender for Kubernetes, which prefers the machines that hold the data set of a pod',
  arguments: [],
  options: ['extenderListen', 'zoneLabel', 'dir', 'json'],
  run: async ({ options }, { connect, output, terminal }) => {
    const { startExtender } = await import('../scheduling/extender.ts');
    const stopping = stopSignal();
    const clock = systemClock;
    const log = createLog({ level: 'warn', clock, write: (line) => terminal.err(`${line}\n`) });
    const { extenderListen: listen, zoneLabel } = options;
    await using server = await startExtender({ admin: connect(options.dir), listen, zoneLabel, clock, log });
    output.value({ url: server.url }, () => `The scheduler extender is running at ${server.url}\n`);
    if (!stopping.aborted) await new Promise((stopped) => stopping.addEventListener('abort', stopped));
    return exitCodes.ok;
  },
});

export const schedulingCommands: readonly Command[] = [locate, shards, extender];
