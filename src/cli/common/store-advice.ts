/** Makes the commands that `status` recommends work in the shell in which `status` ran. */

import { sh, withFlags } from '../../base/shell.ts';
import { causesOf, type Findings } from '../../contracts/admin/causes.ts';
import type { Issue, Remedy } from '../../contracts/admin/issues.ts';

type Advised = Findings & {
  readonly node?: string | undefined;
  readonly group?: { readonly self: string } | undefined;
};

export type Printing = {
  /** The flags with which the operator has named the store, such as `--config FILE`. */
  readonly flags: readonly string[];
  /** Whether to show every issue with its code, instead of one for each cause. */
  readonly showsCodes: boolean;
};

/**
 * Returns the texts of the problems and warnings. Each command that must run here gets the flags: without them it would
 * find no store, or change another one.
 */
export function adviceOf(status: Advised, { flags, showsCodes }: Printing) {
  const issues = showsCodes ? status.issues : causesOf(status);
  const runsHere = ({ line, node = status.node, site = status.group?.self }: Remedy) =>
    line.startsWith('copyset ') && node === status.node && site === status.group?.self;
  const print = ({ code, message, commands }: Issue) => {
    let text = message;
    for (const { line } of commands.filter(runsHere))
      text = text.replaceAll(`\`${line}\``, () => `\`${withFlags(line, sh`${flags}`)}\``);
    return showsCodes ? `${text} [${code}]` : text;
  };
  return {
    problems: issues.filter(({ severity }) => severity === 'problem').map(print),
    warnings: issues.filter(({ severity }) => severity !== 'problem').map(print),
  };
}
