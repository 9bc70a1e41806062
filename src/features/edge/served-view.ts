/** Every thread of an edge knows the state of the view, so that it can route a request without a message. */
import type { Clock } from '../../base/clock.ts';

export type ServedView = {
  readonly accountId: string;
  /** The buckets that the edge serves itself. It has every change from before this time of its wall clock. */
  readonly viewAtMs: ReadonlyMap<string, number>;
  /** No view is newer than this time of the monotonic clock, which all threads share. */
  readonly answeredAtMs: number;
};

/** Returns undefined if the requests for this bucket must be forwarded. */
export function servedAgeMs({ viewAtMs, answeredAtMs }: ServedView, bucket: string, clock: Clock): number | undefined {
  return ageOfView(viewAtMs.get(bucket), answeredAtMs, clock);
}

export function ageOfView(viewAtMs: number | undefined, answeredAtMs: number, clock: Clock): number | undefined {
  if (viewAtMs === undefined) return undefined;
  // A machine without a battery may start with a clock that is years behind, and its view must not look new then.
  return Math.ceil(Math.max(Math.abs(clock.wallMs() - viewAtMs), clock.monotonicMs() - answeredAtMs));
}
