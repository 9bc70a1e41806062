/**
 * Advice that suits the command line and the console alike. A message names the action in words, and adds its command
 * in a form that the console can leave out. It stays one string, so it survives in reports, plans and other messages.
 */

/** `command` is in backticks. Use this only for an action that the console has. */
export function orRun(command: string): string {
  return `(run ${command})`;
}

export const orForce = '(add --force)';

export function withoutCommands(message: string): string {
  return message.replaceAll(/ \(run `copyset [^`]*`\)/g, '').replaceAll(` ${orForce}`, '');
}
