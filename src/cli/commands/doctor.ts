/** Checks the machine and the configuration, whether or not the server runs. */

import { serverOptionNames } from '../../base/config/server-values.ts';
import { isCopysetError } from '../../base/errors.ts';
import { type CommandContext, defineCommand, exitCodes } from '../../clients/terminal/command.ts';
import { serverOptions } from '../../server/server-options.ts';
import type { Diagnosis } from '../doctor/diagnosis.ts';
import { serveDefaults } from './serve.ts';

export const doctor = defineCommand({
  name: 'doctor',
  text: 'check clock, disks, limits, certificate, catalog, cache tiers, ports and nodes, and say how to fix problems',
  arguments: [],
  options: ['config', 'json', ...serverOptionNames],
  inFile: serverOptionNames,
  defaults: serveDefaults,
  run: async ({ options }, { connect, output }) => {
    const { diagnose } = await import('../doctor/doctor.ts');
    let hasProblem = false;
    for await (const diagnosis of diagnose(await serverOptions(options), await statusOf(connect, options.dir))) {
      output.value(diagnosis, () => describe(diagnosis));
      hasProblem ||= diagnosis.state === 'problem';
    }
    return hasProblem ? exitCodes.notMet : exitCodes.ok;
  },
});

/** Returns the status of the data directory's server, or undefined if no server is running there. */
async function statusOf(connect: CommandContext['connect'], directory: string) {
  try {
    return await connect(directory).status({});
  } catch (error) {
    if (isCopysetError(error, 'not_serving')) return undefined;
    throw error;
  }
}

function describe({ state, message, fix }: Diagnosis): string {
  const line = `${state.padEnd(9)}${message}\n`;
  return fix === undefined ? line : `${line}${' '.repeat(9)}${fix}\n`;
}
