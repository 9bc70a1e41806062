/** The entry of the bundle of the everyday commands, which bin/bundle.mjs runs. */
import { everydayCommandsFor } from './client/everyday-commands.ts';

/** Runs the command, or resolves with false and does nothing if the arguments name no everyday command. */
export async function runIfEveryday(args: readonly string[]): Promise<boolean> {
  if ((await everydayCommandsFor(args)) === undefined) return false;
  // This opens the standard streams, so it must wait until no other program can replace this process.
  await (await import('./run-process.ts')).runProcess(args);
  return true;
}
