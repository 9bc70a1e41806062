/** Lifecycle rules and passes for tests. */

import { createLog } from '../../src/base/observe/log.ts';
import type { Lifecycle, LifecycleRule } from '../../src/store/catalog/records/lifecycle.ts';
import { type LifecycleOptions, LifecyclePasses } from '../../src/store/maintenance/lifecycle.ts';

/** The rules are enabled, and are called `rule 1`, `rule 2` and so on. */
export function lifecycleOf(...rules: readonly Partial<LifecycleRule>[]): Lifecycle {
  return { rules: rules.map((rule, at) => ({ id: `rule ${at + 1}`, isEnabled: true, form: 'And', ...rule })) };
}

export function passesOf(context: LifecycleOptions['context'], sliceMs = 60_000): LifecyclePasses {
  const log = createLog({ level: 'error', clock: context.clock, write: () => undefined });
  return new LifecyclePasses({ context, log, sliceMs });
}
