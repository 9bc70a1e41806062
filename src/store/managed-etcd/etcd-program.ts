/** Finds the etcd program, and decides which of its versions may be used. */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { CopysetError } from '../../base/errors.ts';

/** `version` has the form `3.7.4`. */
export type EtcdProgram = { readonly path: string; readonly version: string };

const packagedEtcd = join(import.meta.dirname, '../../../libexec/etcd');
export const supportedEtcd = 'etcd 3.6.9 or later';
const howToInstall =
  `Copyset's Debian package and image include etcd. Otherwise put ${supportedEtcd} in PATH; ` +
  'see https://etcd.io/docs/latest/install/';

/** etcd reads options and proxies from the environment, so it gets only this one. */
export function etcdEnvironment(): NodeJS.ProcessEnv {
  return {
    PATH: process.env.PATH,
    // etcd trusts any server at a member's http:// URL, which a thief can record before `node rekey`. No flag
    // forbids such URLs, so they get a proxy that cannot exist. Go uses it neither for https:// nor for loopback.
    HTTP_PROXY: 'http://127.0.0.1:0',
    // etcd 3.4 starts on ARM only with this variable.
    ...(process.arch === 'arm64' && { ETCD_UNSUPPORTED_ARCH: 'arm64' }),
  };
}

/**
 * Prefers the package's etcd to the one in PATH, unless it cannot follow the version that the node has `used`, as after
 * an upgrade from a much earlier release. Rejects with `precondition_failed` if etcd is missing or too old.
 */
export async function findEtcd(used?: string, packaged = packagedEtcd): Promise<EtcdProgram> {
  if (!existsSync(packaged)) return await inspect('etcd');
  const own = await inspect(packaged);
  return used === undefined || canFollow(own.version, used) ? own : await inspect('etcd').catch(() => own);
}

async function inspect(path: string): Promise<EtcdProgram> {
  const refuse = (problem: string) => new CopysetError('precondition_failed', `${problem}. ${howToInstall}`);
  const running = promisify(execFile)(path, ['--version'], { env: etcdEnvironment(), cwd: '/', timeout: 60_000 });
  const { stdout } = await running.catch(({ code, message }: NodeJS.ErrnoException) => {
    // The first line names the command, and the second one has etcd's reason. A stack trace may follow.
    const reason = message.trim().split('\n').slice(0, 2).join(': ');
    throw refuse(code === 'ENOENT' ? 'etcd is not installed' : `etcd does not run: ${reason}`);
  });
  const version = /^etcd Version: (3\.\d+\.\d+)/m.exec(stdout)?.[1];
  if (version === undefined) throw refuse(`\`${path} --version\` does not print a version of etcd 3`);
  if (!isSafe(version)) throw refuse(`etcd ${version} is too old, and can lose acknowledged writes`);
  return { path, version };
}

export function partsOf(version: string): { readonly minor: number; readonly patch: number } {
  const [, minor = 0, patch = 0] = version.split('.').map(Number);
  return { minor, patch };
}

/** Earlier releases have https://github.com/etcd-io/etcd/issues/14370. */
export function isSafe(version: string): boolean {
  const { minor, patch } = partsOf(version);
  return minor > 5 || (minor === 5 && patch >= 6) || (minor === 4 && patch >= 22);
}

/** Earlier releases are at the end of their life, or have https://github.com/etcd-io/etcd/issues/20418. */
export function isSupported(version: string): boolean {
  const { minor, patch } = partsOf(version);
  return minor > 6 || (minor === 6 && patch >= 9);
}

function canFollow(own: string, used: string): boolean {
  const [next, previous] = [partsOf(own), partsOf(used)];
  const mayUpgrade = previous.minor !== 5 || previous.patch >= 26;
  return next.minor === previous.minor || (next.minor === previous.minor + 1 && mayUpgrade);
}

/** Throws `precondition_failed` unless etcd `own` can open the data, or join the cluster, of etcd `used`. */
export function checkEtcdVersion(own: string, used: string): void {
  if (canFollow(own, used)) return;
  throw new CopysetError(
    'precondition_failed',
    `This machine has etcd ${own}, but the site uses ${used}. Install etcd 3.${partsOf(used).minor} in PATH. ` +
      'etcd cannot go back or skip a minor version, and 3.6 needs 3.5.26 first',
  );
}
