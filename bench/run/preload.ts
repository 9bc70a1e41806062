/** Uploads the objects that workloads read. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { HttpEndpoint } from '../load/endpoint.ts';
import { writePlan } from '../load/plan.ts';
import { type LoadProgram, type PlanOutcome, type PlanRun, runPlan } from '../load/program.ts';
import { clientFor } from '../targets/bucket.ts';
import { isAble, type ParticipantServer } from './participant.ts';
import { objectsBefore, pageTarget, putOf, type Requests } from './requests.ts';
import { pageKeys, type Workload } from './workload.ts';

export type LoadOptions = {
  readonly program: LoadProgram;
  /** The command that pins the load generator to its core. */
  readonly under: readonly string[];
  /** For the request files; preferably in memory. */
  readonly planFolder: string;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
};

const preloadConnections = 8;
const smallPreloadConnections = 32;
const smallBytes = 64 * 1024;
export const noTimeLimitMs = 24 * 3600 * 1000;

/** Rejects if the server accepts no object. */
export async function preload(
  participant: ParticipantServer,
  workloads: readonly Workload[],
  options: LoadOptions,
): Promise<void> {
  const there = new Set<string>();
  for (const workload of workloads.filter((each) => isAble(participant, each))) {
    const keys = objectsBefore(workload).filter((key) => !there.has(key));
    options.signal.throwIfAborted();
    if (keys.length === 0) continue;
    const importObjects = workload.kind === 'list' ? participant.running.importObjects : undefined;
    if (importObjects !== undefined) await importObjects(keys, workload.bytes);
    else await putAll(participant, { keys, bytes: workload.bytes }, options);
    if (workload.kind === 'list') await checkPages(participant, workload);
    for (const key of keys) there.add(key);
    const objects = `${keys.length} objects of ${workload.bytes} bytes`;
    options.print(`${participant.target.name}: created ${objects} for ${workload.name}`);
  }
}

export type Objects = { readonly keys: readonly string[]; readonly bytes: number };

export async function putAll(
  participant: ParticipantServer,
  { keys, bytes }: Objects,
  options: LoadOptions,
): Promise<void> {
  if (keys.length === 0) return;
  const { target, running } = participant;
  const requests = keys.map((key) => putOf(running.endpoint, key, bytes));
  const connections = bytes < smallBytes ? smallPreloadConnections : preloadConnections;
  const outcome = await sendOnce(participant, requests, { ...options, connections });
  if (outcome.requests === 0) throw new Error(`it accepted no PUT: ${JSON.stringify(outcome.statuses)}`);
  const failed = keys.length - outcome.requests;
  if (failed > 0) options.print(`${target.name}: ${failed} of ${keys.length} PUTs failed before the clock started`);
}

/**
 * Pages are requested with `start-after` and not with a continuation token, so that requests can be signed beforehand.
 * Some servers do not support that.
 */
async function checkPages({ running, unable }: ParticipantServer, workload: Workload): Promise<void> {
  using client = clientFor(running.endpoint);
  const pages = await Promise.all(
    [0, 1].map((page) => client.ask({ method: 'GET', target: pageTarget(workload, page) })),
  );
  const keys = pages.map(({ body }) => body.toString().match(/<Key>[^<]*/g) ?? []);
  const counts = keys.map(({ length }) => length);
  if (counts.every((count) => count === pageKeys) && keys[0]?.[0] !== keys[1]?.[0]) return;
  unable.set(workload.name, `its pages have ${counts.join(' and ')} keys, or repeat them`);
}

type Sending = LoadOptions & { readonly connections: number };

async function sendOnce(
  { running }: ParticipantServer,
  requests: Requests['requests'],
  options: Sending,
): Promise<PlanOutcome> {
  await using plan = await makePlan(running.endpoint, { requests, once: true }, options);
  const run = { ...plan, connections: options.connections, milliseconds: noTimeLimitMs };
  return await runPlan(options.program, run, options);
}

export type MadePlan = Pick<PlanRun, 'plan' | 'port' | 'isTls' | 'limit'> & AsyncDisposable;

/** `await using` deletes the file. */
export async function makePlan(
  { port, isTls }: HttpEndpoint,
  { requests, once = false }: Requests,
  { planFolder }: LoadOptions,
): Promise<MadePlan> {
  const plan = join(planFolder, 'plan');
  await writePlan(plan, requests);
  return { plan, port, isTls, limit: once ? requests.length : 0, [Symbol.asyncDispose]: () => rm(plan) };
}
