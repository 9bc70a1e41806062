/**
 * Measures the rates that boto3 reaches under the limits of a team, for docs/decisions/limits.md:
 * `npm run bench -- team-limits [--quick]`. A failed request or a wrong byte ends the run.
 * `--quick` measures only the last row, with a quarter of the requests, so the first burst adds much more to the rates.
 */
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { MiB } from '../../src/base/units.ts';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import { awsEnvironment, pythonTool } from '../../test/api/s3/stock-clients/python-tool.ts';
import { output } from '../../test/api/s3/stock-clients/support/presence.ts';
import { startDev } from '../../test/support/dev-process.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { commonOptions, installed, optionsOrExit } from '../command-line.ts';
import { loadText, machine } from '../machine.ts';
import { formatWhole } from '../statistics.ts';

const { quick } = optionsOrExit((args) => parseArgs({ args, options: { quick: commonOptions.quick } }).values);
const { python } = installed(await pythonTool('boto3'));
const policy = JSON.stringify({
  Version: '2012-10-17',
  Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }],
});
const limits = { maxRequests: 50, maxReadBytes: 20 * MiB, maxWriteBytes: 20 * MiB };
const loads = [
  { kind: 'requests', calls: 640, limit: limits.maxRequests, title: '50 requests/s' },
  { kind: 'read', calls: 64, limit: limits.maxReadBytes, title: 'reading 20 MiB/s' },
  { kind: 'write', calls: 64, limit: limits.maxWriteBytes, title: 'writing 20 MiB/s' },
];
const setups = [
  { children: 0, threads: 0 },
  { children: 4, threads: 0 },
  { children: 4, threads: 2 },
];

async function measure({ children, threads }: (typeof setups)[number]): Promise<string[]> {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-limits-'));
  await using dev = await startDev(folder.path, '--threads', String(threads));
  const admin = connectAdmin(folder.path);
  const top = await admin.createKey({ name: 'team', policy, ...limits });
  const keys = [top];
  for (let index = 0; index < children; index++)
    keys.push(await admin.createKey({ name: `child-${index}`, policy, parent: top.accessKeyId }));
  const secrets = keys.map((key) => `${key.accessKeyId}:${key.secretAccessKey}`);
  const row = [String(children), String(threads)];
  for (const { kind, calls, limit } of loads) {
    const args = [join(import.meta.dirname, 'load.py'), kind, String(quick ? calls / 4 : calls), ...secrets];
    const rate = Number(await output(python, args, awsEnvironment(dev.ready)));
    row.push(`${formatWhole((100 * rate) / limit)} %`);
  }
  return row;
}

const rows: string[][] = [];
for (const setup of quick ? setups.slice(-1) : setups) rows.push(await measure(setup));
const table = markdownTable(['child keys', 'data threads', ...loads.map(({ title }) => title)], rows);
console.log(`${table}\n\n${machine()}; load average ${loadText()}`);
