/** Finds the etcd program, and decides which of its versions may be used. */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { CopysetError } from '../../base/errors.ts';
import { isSupported, parseVersion, supportedEtcd } from '../kv/etcd/version.ts';

/** `version` has the form `3.7.4`. */
export type EtcdProgram = { readonly path: string; readonly version: string };

const packagedEtcd = join(import.meta.dirname, '../../../libexec/etcd');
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
  };
}

/**
 * Prefers the package's etcd to the one in PATH, unless it cannot follow the version that the node has `used`. Rejects
 * with `precondition_failed` if etcd is missing, or if it or the node's data is too old.
 */
export async function findEtcd(used?: string, packaged = packagedEtcd): Promise<EtcdProgram> {
  if (used !== undefined && parseVersion(used).minor < 6)
    throw new CopysetError(
      'precondition_failed',
      `This node last ran etcd ${used}, which is too old. Upgrade the site to ${supportedEtcd} with Copyset ` +
        'c0a139858 first; see the section "etcd" of docs/operating/upgrade.md',
    );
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
  if (!isSupported(version)) throw refuse(`etcd ${version} is too old`);
  return { path, version };
}

function canFollow(own: string, used: string): boolean {
  const step = parseVersion(own).minor - parseVersion(used).minor;
  return step === 0 || step === 1;
}

/** Throws `precondition_failed` unless etcd `own` can open the data, or join the cluster, of etcd `used`. */
export function checkEtcdVersion(own: string, used: string): void {
  if (canFollow(own, used)) return;
  throw new CopysetError(
    'precondition_failed',
    `This machine has etcd ${own}, but the site uses ${used}. Install etcd 3.${parseVersion(used).minor} in PATH. ` +
      'etcd cannot go back or skip a minor version',
  );
}
