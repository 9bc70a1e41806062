/** Programs from conda-forge. */
import { join } from 'node:path';
import { installOnce } from '../../api/s3/stock-clients/support/install.ts';
import { findProgram, type Missing, output } from '../../api/s3/stock-clients/support/presence.ts';

/** Helm and kubectl. */
export const clients = ['kubernetes-helm=4.2', 'kubernetes-client=1.34'];
/** The control plane, and the programs of a machine. */
export const servers = ['kubernetes-server=1.34', 'kubernetes-node=1.34'];

/** Returns the folder with the programs of these packages. */
export async function programsOf(
  name: string,
  packages: readonly string[],
): Promise<{ readonly bin: string } | Missing> {
  const micromamba = findProgram('micromamba');
  if ('missing' in micromamba) return { missing: 'micromamba is not installed', cannotHave: true };
  const tool = await installOnce(name, packages.join(' '), async (folder) => {
    const args = ['create', '--yes', '--quiet', '--prefix', join(folder, 'all'), '--channel', 'conda-forge'];
    await output(micromamba.path, [...args, ...packages], process.env);
  });
  return 'missing' in tool ? tool : { bin: join(tool.folder, 'all/bin') };
}
