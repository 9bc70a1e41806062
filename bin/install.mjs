/**
 * Installs the dependencies if necessary, so that `npm start` and `npm test` work in a fresh clone. The installed versions
 * are compared with package-lock.json.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { fail, missingRequirement, print, root } from './runtime.mjs';

function packagesOf(lockFile) {
  return JSON.parse(readFileSync(root + lockFile, 'utf8')).packages;
}

/** Whether all packages that this machine needs are installed in the right version, including the Node binary. */
export function isInstalled() {
  const record = 'node_modules/.package-lock.json';
  if (!existsSync(root + record) || !existsSync(`${root}node_modules/node/bin/node`)) return false;
  const installed = packagesOf(record);
  return Object.entries(packagesOf('package-lock.json')).every(([path, wanted]) => {
    if (!path.startsWith('node_modules/') || wanted.link) return true; // the workspaces themselves
    const found = installed[path];
    return found === undefined ? wanted.optional === true : found.integrity === wanted.integrity;
  });
}

/** npm writes to stderr, because stdout belongs to the command that the user started. */
function runNpm(args) {
  const viaNode = process.env.npm_execpath;
  const [file, first] = viaNode === undefined ? ['npm', []] : [process.execPath, [viaNode]];
  return spawnSync(file, [...first, ...args], { cwd: root, stdio: ['ignore', 2, 2] });
}

/** Runs `npm ci` with the `flags` if packages are missing. The `node` package needs its install script. */
export function installMissing(...flags) {
  if (isInstalled()) return;
  print('installing dependencies (npm ci) ...');
  const { status, error } = runNpm([
    'ci',
    '--include=dev',
    '--ignore-scripts=false',
    '--no-audit',
    '--no-fund',
    '--loglevel=error',
    ...flags,
  ]);
  if (error !== undefined) fail(`npm could not be started: ${error.message}`);
  if (status !== 0) {
    print('The dependencies could not be installed. Fix the error above and try again.');
    process.exit(status === null ? missingRequirement : status);
  }
}
