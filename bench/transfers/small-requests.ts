/** Sends a workload to one or more endpoints of the same store. */
import type { HttpEndpoint } from '../load/endpoint.ts';
import { writePlan } from '../load/plan.ts';
import { type PlanOutcome, runPlan } from '../load/program.ts';
import { type LoadOptions, makePlan, noTimeLimitMs } from '../run/preload.ts';
import { objectsBefore, putOf, requestsOf } from '../run/requests.ts';
import type { Workload } from '../run/workload.ts';

export type Sending = {
  readonly endpoints: readonly HttpEndpoint[];
  readonly workload: Workload;
  /** Without it, each request is sent once. */
  readonly milliseconds?: number;
  /** Ends a run with `milliseconds` early, after this many requests to each endpoint. */
  readonly limit?: number;
};

/** Divides the requests and connections among the endpoints. Rejects if any request fails. */
export async function send({ endpoints, workload, milliseconds, limit = 0 }: Sending, options: LoadOptions) {
  const outcomes = await Promise.all(
    endpoints.map(async (endpoint, number): Promise<PlanOutcome> => {
      const requests = requestsOf(endpoint, workload).requests.filter((_, at) => at % endpoints.length === number);
      const plan = `${options.planFolder}/plan-${number}`;
      await writePlan(plan, requests);
      const connections = Math.ceil(workload.connections / endpoints.length);
      const end =
        milliseconds === undefined ? { milliseconds: noTimeLimitMs, limit: requests.length } : { milliseconds, limit };
      const { host, port, isTls } = endpoint;
      return await runPlan(options.program, { plan, hosts: [host], port, isTls, connections, ...end }, options);
    }),
  );
  const failed = outcomes.find(
    ({ broken, wrongLength, statuses }) =>
      broken + wrongLength > 0 || Object.keys(statuses).some((code) => code >= '3'),
  );
  if (failed !== undefined) throw new Error(`${workload.name} failed: ${JSON.stringify(failed)}`);
  return {
    requests: outcomes.reduce((sum, { requests }) => sum + requests, 0),
    seconds: Math.max(...outcomes.map(({ seconds }) => seconds)),
    p99Ms: Math.max(...outcomes.map(({ p99Ms }) => p99Ms ?? Number.NaN)),
  };
}

/** Uploads the objects that a workload reads. */
export async function upload(endpoint: HttpEndpoint, workload: Workload, options: LoadOptions): Promise<void> {
  const requests = objectsBefore(workload).map((key) => putOf(endpoint, key, workload.bytes));
  await using plan = await makePlan(endpoint, { requests, once: true }, options);
  const outcome = await runPlan(
    options.program,
    { ...plan, hosts: [endpoint.host], connections: 4, milliseconds: noTimeLimitMs },
    options,
  );
  if (outcome.requests < requests.length) throw new Error(`uploads failed: ${JSON.stringify(outcome)}`);
}
