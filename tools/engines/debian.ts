/** Finds and installs the Debian packages of engines. */
import { spawnSync } from 'node:child_process';

/** Returns undefined if the program is available, otherwise what to do. */
export function whyNotInstalled(program: string, debianPackage: string): string | undefined {
  if (isInstalled(program)) return undefined;
  return `${program} is not installed. On Debian or Ubuntu, run: apt-get install ${debianPackage}`;
}

/**
 * Installs the package if the process is root. Returns undefined if the program is available, otherwise the reason.
 * `isThere` finds a program that is not in PATH.
 */
export function installIfPossible(
  program: string,
  debianPackage: string,
  isThere: () => boolean = () => isInstalled(program),
): string | undefined {
  if (isThere()) return undefined;
  if (process.getuid?.() !== 0) return `${program} is not installed (Debian package ${debianPackage})`;
  const options = { env: { ...process.env, DEBIAN_FRONTEND: 'noninteractive' }, timeout: 600_000 };
  // Another test may be installing a package, and by default apt-get does not wait for it.
  const wait = ['-o', 'DPkg::Lock::Timeout=300'];
  spawnSync('apt-get', [...wait, 'install', '-y', '--no-install-recommends', debianPackage], options);
  if (isThere()) return undefined;
  return `${program} is not installed, and apt-get could not install ${debianPackage}`;
}

function isInstalled(program: string): boolean {
  return spawnSync(program, ['--version']).error === undefined;
}
