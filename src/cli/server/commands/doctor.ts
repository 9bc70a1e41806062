/** Checks the machine and the configuration, whether or not the server runs. It also writes bug reports. */
import { open, writeFile } from 'node:fs/promises';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { connectAdmin } from '../../../clients/admin/client.ts';
import { type CommandContext, type ExitCode, exitCodes } from '../../../clients/terminal/command.ts';
import type { Diagnosis } from '../../../contracts/admin/diagnosis.ts';
import { serverOptionNames } from '../../../server/options/table.ts';
import { serverOptions } from '../../../server/server-options.ts';
import { type Call, defineCommand } from '../options.ts';
import { serveDefaults } from './serve.ts';

const optionNames = ['config', 'json', 'report', 'reportLog', 'adminUrl', ...serverOptionNames] as const;

export const doctor = defineCommand({
  name: 'doctor',
  text: 'check clock, disks, limits, certificate, catalog, cache tiers, ports and nodes, and say how to fix problems',
  arguments: [],
  options: optionNames,
  inFile: serverOptionNames,
  defaults: serveDefaults,
  run: async (call, context) => {
    const { options, origins } = call;
    if (options.report !== undefined) return writeReport(options.report, call, context);
    const flag = [origins.adminUrl, origins.reportLog].find((origin) => origin.startsWith('--'));
    if (flag !== undefined) throw new CopysetError('request.invalid', `${flag} needs --report FILE`);
    const { diagnose } = await import('../doctor/doctor.ts');
    let hasProblem = false;
    for await (const diagnosis of diagnose(await serverOptions(options), await statusOf(options.dir))) {
      context.output.value(diagnosis, () => describe(diagnosis));
      hasProblem ||= diagnosis.state === 'problem';
    }
    return hasProblem ? exitCodes.notMet : exitCodes.ok;
  },
});

/** The command succeeds if it has written the report, however the store is doing. */
async function writeReport(
  file: string,
  { options, origins }: Call<(typeof optionNames)[number]>,
  { adminUrls, connect, output }: CommandContext,
): Promise<ExitCode> {
  const { collectReport } = await import('../doctor/report/report.ts');
  await using log = options.reportLog === undefined ? undefined : await open(options.reportLog);
  const report = await collectReport({
    admin: connect(options.dir),
    configuration: adminUrls.length === 0 ? { values: options, origins } : undefined,
    logLines: log && (() => log.readLines()),
    timeoutMs: 30_000,
  });
  await writeFile(file, report, { flag: 'wx' });
  output.value({ report: file }, () => `The report is in ${file}. Read it, and attach it to your issue.\n`);
  return exitCodes.ok;
}

/** Returns the status of the data directory's server, or undefined if no server is running there. */
async function statusOf(directory: string) {
  try {
    return await connectAdmin(directory).status({});
  } catch (error) {
    if (isCopysetError(error, 'not_serving')) return undefined;
    throw error;
  }
}

function describe({ state, message, fix }: Diagnosis): string {
  const line = `${state.padEnd(9)}${message}\n`;
  return fix === undefined ? line : `${line}${' '.repeat(9)}${fix}\n`;
}
