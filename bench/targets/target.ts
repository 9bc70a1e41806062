/** The targets of the benchmarks: servers, and simple programs that show what the hardware can do. */
import type { HttpEndpoint } from '../load/endpoint.ts';
import type { PlanOutcome } from '../load/program.ts';
import type { Workload } from '../run/workload.ts';

export type Target = {
  readonly name: string;
  /** Whether acknowledged writes survive a power failure. */
  readonly durable: string;
  readonly lists: boolean;
  /** `folder` is empty and used only by this target. */
  start(folder: string): Promise<RunningTarget | { readonly missing: string }>;
};

export type RunningTarget = RunningServer | RunningWork;

export type RunningServer = {
  readonly endpoint: HttpEndpoint;
  /** CPU time and memory include its child processes. */
  readonly pid: number;
  /** Creates small objects without requests, if the server stores them as plain files. */
  readonly importObjects?: (keys: readonly string[], bytes: number) => Promise<void>;
  stop(): Promise<void>;
};

/** Does the work in a process of its own, without a network. */
export type RunningWork = {
  work(workload: Workload, options: WorkOptions): Promise<WorkOutcome>;
  stop(): Promise<void>;
};

export type WorkOptions = { readonly milliseconds: number; readonly signal: AbortSignal };
export type WorkOutcome = {
  readonly outcome: PlanOutcome;
  readonly cpuSeconds: number;
  readonly peakRssMiB: number;
};
