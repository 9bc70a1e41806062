/**
 * Advice that suits the command line and the console alike. A message names the action in words, and adds its command
 * in a form that the console can leave out. It stays one string, so it survives in reports, plans and other messages.
 */

/** Use this only for an action that the console has. `command` is in backticks, and `remark` explains its flags. */
export function orRun(command: string, remark?: string): string {
  return `(run ${command}${remark === undefined ? '' : `; ${remark}`})`;
}

export const orForce = '(add --force)';

export function withoutCommands(message: string): string {
  return message.replaceAll(/ \(run `copyset [^`]*`[^()`]*\)/g, '').replaceAll(` ${orForce}`, '');
}
