/** Counts the safetensors files that are cut at the boundaries of their tensors, and logs the failures. */

import type { Log } from '../../base/observe/log.ts';
import type { Metrics } from '../../base/observe/metrics/metrics.ts';
import type { OnCut } from '../object/context.ts';

export function cutReporter(metrics: Metrics, log: Log): OnCut {
  const cuts = metrics.counter(
    'copyset_tensor_cuts_total',
    'Attempts to cut a safetensors file at its tensors, by time (`upload`, `commit` or `background`) and result.',
  );
  return ({ when, error, ...path }) => {
    cuts.add(1, { when, result: error === undefined ? 'cut' : 'failed' });
    if (error !== undefined)
      log.warn('An object could not be cut at its tensors. It is intact, but may need more space.', { ...path, error });
  };
}
