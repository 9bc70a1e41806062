/** The addon of Jazzer.js needs glibc 2.38, which Debian 12 does not have. Node then runs with one from conda-forge. */
import { join } from 'node:path';
import { programsOf } from '../../project/deploy/conda.ts';

/** Returns a command that starts a Node in which Jazzer.js works. */
export async function nodeCommand(): Promise<readonly string[]> {
  const { header } = process.report.getReport() as { readonly header: { readonly glibcVersionRuntime?: string } };
  const minorVersion = Number(header.glibcVersionRuntime?.split('.')[1]);
  if (process.arch !== 'x64' || !(minorVersion < 38)) return [process.execPath];
  const installed = await programsOf('glibc', ['sysroot_linux-64=2.39', 'libstdcxx']);
  if ('missing' in installed)
    throw new Error(`Jazzer.js needs glibc 2.38, or micromamba to install it: ${installed.missing}`);
  const glibc = join(installed.bin, '../x86_64-conda-linux-gnu/sysroot/lib64');
  const libraries = `${glibc}:${join(installed.bin, '../lib')}`;
  return [join(glibc, 'ld-linux-x86-64.so.2'), '--library-path', libraries, process.execPath];
}
