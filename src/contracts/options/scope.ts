/** Says whether an option of a server belongs to its site or to its machine. */

import { option, optional, withVariable } from '../../base/config/option.ts';
import type { ValueType } from '../../base/config/value.ts';

/**
 * - `site`: a joining node inherits it, and `status` warns if nodes differ.
 * - `file`: the same, but it names a file that each machine must have. The paths may differ.
 * - `preset`: a joining node inherits it, but nodes may differ.
 * - `store`: it identifies or creates the store. A joining node gets that with its admission.
 * - `machine`: each node has its own.
 */
type Scope = 'site' | 'file' | 'preset' | 'store' | 'machine';

/** Returns `option` and `optional` for the options of a server. Each of them has an environment variable. */
export function scoped(scope: Scope) {
  return {
    option: <T>(type: ValueType<T>, fallback: T, text: string) => ({
      ...withVariable(option(type, fallback, text)),
      scope,
    }),
    optional: <T>(type: ValueType<T>, text: string) => ({ ...withVariable(optional(type, text)), scope }),
  };
}

/** The options that must be equal, by their keys in a configuration file. The texts contain no secrets. */
export type ComparedSettings = Readonly<Record<string, string>>;

export const notSet = 'not set';
