/** Runs the programs that build a release. */
import { join } from 'node:path';
import { output } from '../../test/api/s3/stock-clients/support/presence.ts';
import { programsOf } from '../../test/project/deploy/conda.ts';

/** Runs a script in `folder`. It finds `args` in $1, $2 and so on. */
export function shell(folder: string, script: string, ...args: readonly string[]): Promise<string> {
  return output('bash', ['-euo', 'pipefail', '-c', `cd "$0"\n${script}`, folder, ...args], process.env);
}

/** Returns the path of a program from conda-forge, and installs it if necessary. */
export async function condaProgram(name: string, packages: readonly string[]): Promise<string> {
  const found = await programsOf(name, packages);
  if ('missing' in found) throw new Error(`A release needs ${name}, but ${found.missing}. See docs/releasing.md.`);
  return join(found.bin, name);
}
