/**
 * Skips the tests of clients that are not installed, and says why. In CI a missing client is a failure, unless it
 * cannot be installed on that machine.
 */
import { accessSync, constants } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { run } from '../python-tool.ts';

/** `cannotHave`: the client cannot be installed on this machine. */
export type Missing = { readonly missing: string; readonly cannotHave?: true };

/** An executable from the Debian package of the same name. */
export type Program = { readonly path: string };

export function findProgram(name: string): Program | Missing {
  const path = ['/usr/bin', '/usr/sbin', ...(process.env.PATH ?? '').split(':')]
    .map((folder) => join(folder, name))
    .find(isExecutable);
  return path === undefined ? { missing: `${name} is not installed (Debian package ${name})` } : { path };
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false; // the only question is whether it exists
  }
}

/** Whether .ci/run can install packages here. */
function mayInstall(): boolean {
  return process.platform === 'linux' && process.getuid?.() === 0 && 'path' in findProgram('apt-get');
}

/** Defines the tests of a client. */
export function describeClient<T extends object>(name: string, tool: T | Missing, suite: (tool: T) => void): void {
  if (!('missing' in tool)) describe(name, () => suite(tool));
  else if (process.env.CI !== undefined && tool.cannotHave !== true && mayInstall()) {
    test(`${name} is there`, () => expect.fail(tool.missing));
  } else test.skip(`${name}, skipped: ${tool.missing}`, () => undefined);
}

/** Returns what the program prints; rejects with its error output if it fails. */
export async function output(program: string, args: readonly string[], env: NodeJS.ProcessEnv): Promise<string> {
  const { code, out, err } = await run(program, args, env);
  if (code !== 0) throw new Error(`${program} ${args.join(' ')} ended with ${code}: ${err}${out}`);
  return out;
}
