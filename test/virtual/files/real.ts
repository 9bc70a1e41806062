/** The few real files that a simulation can reach: the project's own, and the logs of the run. */
import fs from 'node:fs';
import { join, resolve } from 'node:path';

/** Node's functions as they were before anything was replaced. */
export const realFs = { ...fs };

const project = join(import.meta.dirname, '../../..');
const realFolders = [project, realFs.realpathSync(join(project, 'node_modules'))];

/** Lets all programs reach a real folder or file. It takes no part in any fault. */
export function passThrough(path: string): void {
  realFolders.push(resolve(path));
}

export function isRealPath(path: string): boolean {
  return realFolders.some((folder) => path.startsWith(folder) && (path[folder.length] ?? '/') === '/');
}
