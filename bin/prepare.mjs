/**
 * The `prepare` script, which builds the package when npm installs Copyset from a git URL. npm also runs it after
 * `npm ci` and before `npm pack`, where it does nothing.
 */
import { existsSync, realpathSync } from 'node:fs';
import { dirname, isAbsolute } from 'node:path';
import { installMissing } from './install.mjs';
import { checkMachine, root, runScript } from './runtime.mjs';

/**
 * The build replaces the sources, so it may run only in a temporary clone in npm's cache. npm runs this script twice
 * there, and only the last time, just before it packs the clone, does the variable hold the clone's path.
 */
function isAboutToBePacked() {
  const folder = process.env.npm_package_resolved ?? '';
  if (!isAbsolute(folder) || !dirname(folder).endsWith('/_cacache/tmp')) return false;
  return existsSync(folder) && `${realpathSync(folder)}/` === root;
}

if (isAboutToBePacked()) {
  checkMachine();
  // After `--global`, npm has not installed the dependencies. Without scripts, `npm ci` does not start this file again.
  installMissing('--global=false', '--location=project', '--include=optional', '--ignore-scripts');
  runScript('deploy/npm/from-git.ts', []);
}
