/**
 * Measures cells: one workload on one contender. Before the clock starts, the objects exist and were read once, the
 * requests are signed, and the disk is idle. Contenders alternate within a repeat, because the machine's speed changes
 * over time.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { type PlanRun, runPlan } from '../load/program.ts';
import { resetPeak, usageOf } from '../process-usage.ts';
import type { RunningWork, WorkOutcome } from '../targets/target.ts';
import { evictFromPageCache } from './evict-from-page-cache.ts';
import { isAble, isServer, type Participant, type ParticipantServer, type Role } from './participant.ts';
import { type LoadOptions, makePlan, noTimeLimitMs, putAll } from './preload.ts';
import { objectsBeforeEach, type Requests, requestsOf } from './requests.ts';
import { type Asked, shapeOf, untilCompiled, type Workload } from './workload.ts';

export type Sample = WorkOutcome & {
  readonly workload: Workload;
  /** The name of the contender, and its title in tables. */
  readonly contender: string;
  readonly server: string;
  readonly role: Role;
  readonly repeat: number;
};

export type CellOptions = LoadOptions & { readonly cellMs: number };

const execute = promisify(execFile);
const warmUpShare = 0.5;

/** Measures every workload on its contenders. Each repeat starts with another contender. */
export async function runRepeat(
  all: readonly Participant[],
  asked: readonly Asked[],
  { repeat, ...options }: CellOptions & { readonly repeat: number },
): Promise<Sample[]> {
  const samples: Sample[] = [];
  for (const { workload, of } of asked) {
    const able = all.filter((participant) => of.includes(participant.name) && isAble(participant, workload));
    for (const participant of turned(able, repeat)) {
      options.signal.throwIfAborted();
      const measured = await measure(participant, workload, options).catch((error: Error) => {
        if (participant.role === 'ours' || options.signal.aborted) throw error;
        participant.unable.set(workload.name, error.message);
      });
      const { name: contender, role, target } = participant;
      if (measured !== undefined) samples.push({ workload, contender, server: target.name, role, repeat, ...measured });
    }
    options.print(`repeat ${repeat}: ${workload.name}`);
  }
  return samples;
}

function turned<T>(list: readonly T[], by: number): readonly T[] {
  const at = list.length === 0 ? 0 : by % list.length;
  return [...list.slice(at), ...list.slice(0, at)];
}

async function measure(participant: Participant, workload: Workload, options: CellOptions): Promise<WorkOutcome> {
  if (isServer(participant)) return await measureServer(participant, workload, options);
  await execute('sync');
  const { cellMs: milliseconds, signal } = options;
  return await (participant.running as RunningWork).work(workload, { milliseconds, signal });
}

async function measureServer(
  participant: ParticipantServer,
  workload: Workload,
  options: CellOptions,
): Promise<WorkOutcome> {
  const { running } = participant;
  await putAll(participant, { keys: objectsBeforeEach(workload), bytes: workload.bytes }, options);
  const requests = requestsOf(running.endpoint, workload);
  await using plan = await makePlan(running.endpoint, requests, options);
  const run = { ...plan, connections: workload.connections, milliseconds: options.cellMs };
  const compiles = participant.name.startsWith('copyset') && !participant.warmedUp.has(shapeOf(workload));
  participant.warmedUp.add(shapeOf(workload));
  for (const first of [warmUp(workload, requests, options), compiles ? untilCompiled(workload, options) : undefined])
    if (first !== undefined) await runPlan(options.program, { ...run, ...first }, options);
  await execute('sync'); // do not charge this contender for the writes of others
  if (workload.kind === 'get-cold') await evictFromPageCache(participant.folder);
  await resetPeak(running.pid);
  const before = await usageOf(running.pid);
  const outcome = await runPlan(options.program, run, options);
  const { cpuSeconds, peakRssMiB } = await usageOf(running.pid);
  return { outcome, cpuSeconds: cpuSeconds - before.cpuSeconds, peakRssMiB };
}

/** Objects for warm reads are read once, because direct writes leave nothing in the page cache. */
function warmUp({ kind }: Workload, { requests }: Requests, { cellMs }: CellOptions): Partial<PlanRun> | undefined {
  if (kind === 'get') return { limit: requests.length, milliseconds: noTimeLimitMs };
  return kind === 'put' ? { milliseconds: cellMs * warmUpShare } : undefined;
}
