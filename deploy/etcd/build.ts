/** Runs build.sh, for the packages and the tests. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';

/** Returns the folder with `bin/etcd`, `bin/etcdutl` and `licenses/`. Throws if they cannot be built. */
export function buildEtcd(): string {
  return execFileSync(join(import.meta.dirname, 'build.sh'), { encoding: 'utf8' }).trim();
}
