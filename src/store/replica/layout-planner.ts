/**
 * Plans the layouts for one change of the volumes. For hundreds of volumes that takes seconds, which causes two
 * problems. The node would miss its heartbeats, so large plans are computed in a thread. And other nodes commit
 * finished moves meanwhile, so an attempt that has lost against such a commit reuses its plan.
 */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import type { ClassLayout } from '../layout/layout.ts';
import { type PlanLayoutInput, planLayout, withPrevious } from '../layout/plan-layout.ts';

/** Up to this number of volumes, planning takes about as long as starting a thread. */
const maxVolumesWithoutThread = 32;

export class LayoutPlanner {
  #last: { readonly basis: string; readonly layouts: readonly ClassLayout[] } | undefined;

  /** Returns one layout for each input. */
  async plan(inputs: readonly PlanLayoutInput[], options: CallOptions = {}): Promise<readonly ClassLayout[]> {
    const basis = JSON.stringify(
      inputs.map(({ classId, volumes, previous }) => [classId, volumes, previous?.copysets, previous?.partitions]),
    );
    if (this.#last?.basis === basis)
      return this.#last.layouts.map((layout, at) => withPrevious(layout, inputs[at] as PlanLayoutInput));
    const isSmall = inputs.every(({ volumes }) => volumes.length <= maxVolumesWithoutThread);
    const layouts = isSmall ? inputs.map(planLayout) : await planInThread(inputs, options);
    this.#last = { basis, layouts };
    return layouts;
  }
}

async function planInThread(inputs: readonly PlanLayoutInput[], { signal }: CallOptions): Promise<ClassLayout[]> {
  const worker = new Worker(new URL('./layout-planner-main.ts', import.meta.url), { workerData: inputs });
  try {
    const [layouts] = await raceAbort(once(worker, 'message'), signal);
    return layouts as ClassLayout[];
  } finally {
    await worker.terminate();
  }
}
