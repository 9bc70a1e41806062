/** Builds the Python package. */
import { join } from 'node:path';
import manifest from '../../../package.json' with { type: 'json' };
import { installUv } from '../../api/s3/stock-clients/python-tool.ts';
import { output } from '../../api/s3/stock-clients/support/presence.ts';

export const pythonProject = join(import.meta.dirname, '../../../python');

/** Runs uv in the package's folder. Rejects if it fails. */
export async function uv(...args: readonly string[]): Promise<string> {
  const program = await installUv();
  if ('missing' in program) throw new Error(program.missing);
  return await output(program.path, ['--quiet', '--directory', pythonProject, ...args], process.env);
}

/** Returns the path of the wheel, which must have the server's version. That path also works as `PYTHONPATH`. */
export async function buildWheel(folder: string): Promise<string> {
  await uv('build', '--wheel', '--out-dir', folder);
  return join(folder, `copyset-${manifest.version}-py3-none-any.whl`);
}
