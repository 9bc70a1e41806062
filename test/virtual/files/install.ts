/** Replaces Node's files and SQLite. Programs see a tree in memory, which is the same on every real machine. */
import { replaceModule } from '../modules.ts';
import { callbacks, promises, streams } from './async-calls.ts';
import { calls } from './calls.ts';
import { passThrough, realFs } from './real.ts';
import { DatabaseSync } from './sqlite.ts';

/** `folder` stays real, so that the logs of a run outlive it. */
export function installFiles(folder: string): void {
  passThrough(folder);
  for (const path of ['/tmp', '/dev/fd']) calls.mkdirSync(path, { recursive: true });
  // Direct I/O needs aligned memory, and the address of a buffer would differ between runs.
  const constants = { ...realFs.constants, O_DIRECT: undefined };
  const promised = { ...allFunctions(realFs.promises, promises), constants };
  const functions = allFunctions(realFs, { ...calls, ...callbacks, ...streams });
  replaceModule('node:fs/promises', promised);
  replaceModule('node:fs', { ...functions, constants, promises: promised });
  replaceModule('node:sqlite', { DatabaseSync });
}

/** Returns a replacement for each function of a module. Those that are not simulated throw. */
function allFunctions(real: object, simulated: Readonly<Record<string, unknown>>): Record<string, unknown> {
  const functions = Object.entries(real).filter(([name, value]) => typeof value === 'function' && /^[a-z]/.test(name));
  const refusal = (name: string) => () => {
    throw new Error(`The simulation lacks \`${name}\` of node:fs. Add it to test/virtual/files.`);
  };
  return Object.fromEntries(functions.map(([name]) => [name, simulated[name] ?? refusal(name)]));
}
