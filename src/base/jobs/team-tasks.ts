/**
 * The round of a job whose work tenants cause. The tasks of one team run one after the other and are charged to it, so
 * more buckets gain it nothing. Teams run side by side, and while one is busy, the round keeps looking for new tasks of
 * the others. So even a task that never ends delays only its own team.
 */
import type { CallOptions } from '../async/abort.ts';
import { Steps } from '../async/steps.ts';
import type { Clock } from '../clock.ts';
import { runForTeam } from '../teams/current-team.ts';
import { TeamSemaphore } from '../teams/team-semaphore.ts';
import type { RoundControl } from './runner.ts';

export type TeamTask = { readonly team: string; readonly run: () => Promise<unknown> };

export type RoundOptions = CallOptions & Partial<RoundControl>;

type TeamJob = {
  readonly clock: Clock;
  /** Returns the tasks that are due. Those of a team that was busy when this call began are ignored. */
  readonly findTasks: () => Promise<readonly TeamTask[]>;
  /** The shortest pause between two searches for tasks. */
  readonly pauseMs: number;
  /**
   * This bounds the memory and the load of the job. If more teams have work, they are served round-robin, one task at a
   * time.
   */
  readonly teamsAtOnce?: number;
};

const defaultTeamsAtOnce = 4;
const pausePerSearchTime = 9;

/** Ends when no team is busy. A failure ends the tasks of its team, and the first one is thrown at the end. */
export async function runTeamTasks(job: TeamJob, options: RoundOptions): Promise<void> {
  const { clock, findTasks, pauseMs, teamsAtOnce = defaultTeamsAtOnce } = job;
  const { signal, mayContinue = () => true, noteProgress } = options;
  const permits = new TeamSemaphore('tasks', { capacity: teamsAtOnce, capacityOfTeam: 1, maxWaitersOfTeam: 1 });
  const busy = new Set<string>();
  let failure: { readonly error: unknown } | undefined;
  let pause = Promise.withResolvers<void>();
  const noteFailure = (error: unknown) => {
    failure ??= { error };
  };
  const work = async (team: string, tasks: readonly TeamTask[]) => {
    busy.add(team);
    const steps = new Steps(clock);
    try {
      for (const task of tasks) {
        if (steps.isPauseDue()) await steps.pause({ signal });
        using _ = await permits.acquire(1, { team, signal });
        if (!mayContinue()) break;
        await task.run();
        noteProgress?.();
      }
    } catch (error) {
      noteFailure(error);
    }
    busy.delete(team);
    if (busy.size === 0) pause.resolve();
  };
  const search = async () => {
    const ignored = new Set(busy);
    for (const [team, tasks] of Map.groupBy(await findTasks(), (task) => task.team))
      if (!ignored.has(team)) void runForTeam(team, () => work(team, tasks));
  };
  do {
    const beganMs = clock.monotonicMs();
    if (signal?.aborted !== true && mayContinue()) await search().catch(noteFailure);
    if (busy.size === 0) break;
    pause = Promise.withResolvers();
    const cancel = clock.timer(Math.max(pauseMs, pausePerSearchTime * (clock.monotonicMs() - beganMs)), pause.resolve);
    await pause.promise;
    cancel();
  } while (busy.size > 0);
  if (failure !== undefined) throw failure.error;
}
