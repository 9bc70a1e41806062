/** Advice that suits the command line and the console alike: it names the action in words, and then its command. */

/** `command` is in backticks, and `remark` explains its flags. */
export function orRun(command: string, remark?: string): string {
  return `(run ${command}${remark === undefined ? '' : `; ${remark}`})`;
}

export const orForce = '(on the command line, add --force)';
