/**
 * Idle servers cost CPU time, even in the simulation. So weeks pass in leaps, and the deployment runs for a while at
 * each *stop* between them. Running time leaps too, so the store believes the new date.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { dayMs, hourMs } from '../../../src/base/units.ts';
import { command, ignoreUnavailable, readyNode } from '../checks/deferred.ts';
import { insist } from '../checks/reader.ts';
import type { Site } from '../deployment/deployment.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';

/** A run must end before the lifecycle rules and object locks of the planned buckets become due. */
export const maxRunDays = 360;

/** Each series of leaps begins at noon of its day 0. */
export const noon = 0.5;

/**
 * The stops, in days. Rules become due at midnight, so some stops lie on both sides of it. They keep a distance of
 * 90 minutes, because the store believes a clock that is wrong by minutes. A home drops its log after 30 days.
 */
export const stops = [1 - 1 / 16, 2 - 1 / 16, 2 + 1 / 16, 4 - 1 / 16, 4 + 1 / 16, 9.5, 16.5, 29.5, 37.5] as const;

/** These stops are enough to show that a long fault does no harm. No leap exceeds the 14 days that a store believes. */
export const fewStops = [2 - 1 / 16, 4 + 1 / 16, 16.5, 29.5, 37.5] as const;

export class Calendar {
  readonly #world: World;
  readonly #zeroMs = Math.ceil(now() / dayMs) * dayMs;

  constructor(world: World) {
    this.#world = world;
  }

  /** The true time, in days with a fraction. */
  get today(): number {
    return (now() - this.#zeroMs) / dayMs;
  }

  msOf(day: number): number {
    return this.#zeroMs + Math.round(day * dayMs);
  }

  dateOf(day: number): string {
    return new Date(this.msOf(day)).toISOString();
  }

  async leapTo(day: number): Promise<void> {
    const { deployment, timeline, plan } = this.#world;
    // A job that spans a leap seems to have taken days, and so its next run is postponed. Only random runs allow that.
    if (plan.drill !== undefined) await insist(20_000, async () => (await this.#isIdle()) || undefined);
    deployment.network.leap?.(this.msOf(day) - now());
    this.#world.lastLeapMs = now();
    this.#world.lastFaultMs = now();
    timeline.say(`Time leaps to ${this.dateOf(day).slice(0, 10)}.`);
    // Every lease has ended, so the nodes of a site must find each other again.
    await sleep(deployment.sites.some(({ nodes }) => nodes.length > 1) ? 8_000 : 4_000);
  }

  async #isIdle(): Promise<boolean> {
    const ask = async (site: Site) => (await readyNode(site).catch(ignoreUnavailable))?.status();
    const statuses = await Promise.all(this.#world.deployment.sites.map(ask));
    const jobs = statuses.flatMap((status) => status?.jobs ?? []);
    return jobs.every(({ kind, state }) => state !== 'running' || kind === 'repair');
  }
}

/** A collection that spans a leap is followed by the longest pause. Returns false if time has never leapt. */
export async function skipPauseOfCollection(world: World): Promise<boolean> {
  if (world.lastLeapMs === undefined) return false;
  const calendar = new Calendar(world);
  await calendar.leapTo(calendar.today + (6 * hourMs) / dayMs);
  return true;
}

/**
 * A failed scrub that spans a leap seems to have taken days, and so waits for an hour. This leap ends shortly before
 * the next attempt, because no node has a lease right after a leap.
 */
export async function skipPauseOfScrub(world: World, lastLeapMs: number): Promise<void> {
  const waitMs = now() - lastLeapMs + 30_000;
  const calendar = new Calendar(world);
  await calendar.leapTo(calendar.today + Math.max(30_000, hourMs - waitMs) / dayMs);
  await sleep(waitMs);
}

/** Whether new objects get about the true date in this site. */
export function hasTrueDate({ nodes }: Site): boolean {
  return nodes.every(({ host }) => Math.abs(host.clockAheadMs) < hourMs);
}

/** A site that was stopped for weeks asks for the date. The operator confirms it only if it is right. */
export async function confirmDates(world: World): Promise<void> {
  for (const node of world.deployment.sites.filter(hasTrueDate).flatMap(({ nodes }) => nodes)) {
    if ((await node.status())?.unconfirmedDate?.isMajority !== true) continue;
    await command(world, node, `clock confirm ${new Date(now()).toISOString().slice(0, 10)}`);
  }
}
