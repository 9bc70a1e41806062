/** The operations of the admin API that exist for the web console. */
import type { CallOptions } from '../../base/async/abort.ts';

/** The sums of the S3 requests that ended in one step. `errors` are those with a status of 500 or more. */
export type TrafficPoint = {
  readonly requests: number;
  readonly errors: number;
  readonly bytesIn: number;
  readonly bytesOut: number;
};

export type Traffic = {
  readonly stepMs: number;
  /** The time at which the last step ended. The current step is left out. */
  readonly endMs: number;
  /** The node that has answered, whose requests these are. Undefined for a store on one machine. */
  readonly node?: string | undefined;
  /** Oldest first. They cover the last hour, or the time since the process started. */
  readonly points: readonly TrafficPoint[];
};

export type ConsoleLink = { readonly url: string; readonly expiresAtMs: number };

export type ConsoleService = {
  traffic(input: Readonly<Record<never, never>>, options?: CallOptions): Promise<Traffic>;
  /** Returns a link that signs in once, as the root key. It is valid for 10 minutes by default. */
  createConsoleLink(input: { readonly minutes?: number | undefined }, options?: CallOptions): Promise<ConsoleLink>;
};
