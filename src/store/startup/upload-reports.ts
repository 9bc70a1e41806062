/** Counts the bytes that are put into blocks, and the safetensors files that are cut at their tensors. */

import type { Log } from '../../base/observe/log.ts';
import type { Metrics } from '../../base/observe/metrics/metrics.ts';
import type { ObjectContext, OnCut } from '../object/context.ts';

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

export function fillCounter(metrics: Metrics): ObjectContext['countFilled'] {
  const counter = metrics.counter(
    'copyset_filled_bytes_total',
    'Bytes of bodies that were put into blocks, by the kind of thread that did so: `main` or `data`.',
  );
  const series = { main: counter.with({ thread: 'main' }), data: counter.with({ thread: 'data' }) };
  return (thread, bytes) => series[thread].add(bytes);
}
