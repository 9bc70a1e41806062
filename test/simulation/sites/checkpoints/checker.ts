/**
 * Checks every change in the catalog of every site. The jobs of the tests never delete, so whatever disappears in a
 * home was deleted by the rule, and must have been due. A replica may only have files that a home has had at one
 * moment.
 */
import type { Clock } from '../../../../src/base/clock.ts';
import { isHome } from '../../../../src/store/catalog/replicated.ts';
import type { BucketState } from '../history.ts';
import {
  type Checkpoint,
  type Commit,
  commitsOf,
  counting,
  type Files,
  isCommitKey,
  isProtected,
  type Rule,
  runOf,
  successorsOf,
} from './model.ts';

const requiredSites = 2;
/**
 * A transaction cannot expect all files of the successors, so a job may overwrite one between the rule's last reading
 * and its deletion. The result is the same as if the job had begun a moment later.
 */
const raceMs = 100;

export class Checker {
  /** What the request that is under way would commit. */
  pending: Commit | undefined;
  /** Set while a story deletes or restores files itself. */
  isPaused = false;
  readonly violations: string[] = [];
  /** The ids of the checkpoints whose deletion has begun. */
  readonly deleted = new Set<string>();
  readonly #known = new Map<string, Commit>();
  readonly #files = new Map<string, Files>();
  readonly #statesOfHomes = new Set<string>();
  /** When each site first had a checkpoint intact, by the checkpoint's id. */
  readonly #arrivalsMs = new Map<string, Map<string, number>>();
  /** Until when a site had a checkpoint intact, by the site's name and the checkpoint's id. */
  readonly #intactUntilMs = new Map<string, number>();
  readonly #rule: Rule;
  readonly #clock: Clock;

  constructor(rule: Rule, clock: Clock) {
    this.#rule = rule;
    this.#clock = clock;
  }

  files(site: string): Files {
    return this.#files.get(site) ?? new Map();
  }

  checkpoints(files: Files, run: string): Checkpoint[] {
    return counting(commitsOf(files, run, this.#known));
  }

  /** Returns what the rule must delete in the end, when all sites have everything. */
  due(files: Files, run: string): Checkpoint[] {
    const all = this.checkpoints(files, run);
    return all.filter(
      (old) => !isProtected(old, files, this.#rule) && successorsOf(old, all).length >= this.#rule.keep,
    );
  }

  onChange(site: string, { bucket, versions }: BucketState): void {
    const current = versions.filter(({ key, isDeleteMarker }, at) => key !== versions[at - 1]?.key && !isDeleteMarker);
    const before = this.files(site);
    const after: Files = new Map(
      current.map(({ key, bytes, etag, tags, modifiedAtMs }) => [
        key,
        { bytes, etag, modifiedAtMs, isTagged: tags?.['copyset-keep'] !== undefined },
      ]),
    );
    this.#files.set(site, after);
    const fail = (what: string) => this.violations.push(`at ${this.#clock.monotonicMs()} ms, site ${site} ${what}`);
    const state = current.map(({ key, etag }) => `${key} ${etag}`).join('\n');
    if (bucket?.sites === undefined || isHome(bucket)) {
      this.#statesOfHomes.add(state);
      for (const key of before.keys()) {
        const problem = after.has(key) || this.isPaused ? undefined : this.#judgeDeletion(site, key, before, after);
        if (problem !== undefined) fail(`deleted ${key}, ${problem}`);
      }
    }
    // A site that scans forwards all reads, and cannot become the home.
    else if (bucket.sites.isIncomplete !== true && !this.#statesOfHomes.has(state))
      fail(`has files that no home had together:\n${state}`);
    for (const [key, { etag }] of after) {
      if (!isCommitKey(key) || this.#known.has(etag) || this.pending === undefined) continue;
      this.#known.set(etag, this.pending);
    }
    this.#noteArrivals(site, after);
  }

  #noteArrivals(site: string, files: Files): void {
    for (const run of new Set(files.keys().map(runOf)))
      for (const { id, isIntact } of this.checkpoints(files, run)) {
        const untilMs = Math.min(this.#intactUntilMs.get(site + id) ?? -Infinity, this.#clock.wallMs());
        this.#intactUntilMs.set(site + id, isIntact ? Infinity : untilMs);
        const arrivals = this.#arrivalsMs.get(id) ?? new Map<string, number>();
        if (isIntact && !arrivals.has(site)) this.#arrivalsMs.set(id, arrivals.set(site, this.#clock.wallMs()));
      }
  }

  /** Returns why the rule was not allowed to delete the key. */
  #judgeDeletion(site: string, key: string, before: Files, after: Files): string | undefined {
    const all = this.checkpoints(before, runOf(key));
    const isOld = (file: string) => this.#isPastGrace(before.get(file)?.modifiedAtMs ?? 0);
    const old = all.find(({ commitKey, keys }) => commitKey === key || keys.includes(key));
    if (old === undefined) return isCommitKey(key) ? undefined : 'which no commit that counts has listed';
    if (old === all[0]) return 'which belongs to the newest commit';
    if (old.commitKey === key) {
      if (old.keys.some((file) => after.has(file) && isOld(file))) return 'before the files that it lists';
      if (this.checkpoints(after, runOf(key)).some(({ name }) => name === old.name))
        return 'so that a replaced commit counts again';
    } else if (!isOld(key)) return 'which was written within the grace period';
    if (this.deleted.has(old.id) && !old.isIntact) return undefined;
    this.deleted.add(old.id);
    if (isProtected(old, before, this.#rule)) return 'although its checkpoint is protected';
    const wasIntact = ({ id }: Checkpoint) =>
      !this.deleted.has(id) && this.#clock.wallMs() - (this.#intactUntilMs.get(site + id) ?? -Infinity) < raceMs;
    const asRead = all.map((each) => ({ ...each, isIntact: each.isIntact || wasIntact(each) }));
    const durable = successorsOf(old, asRead).filter(({ id }) => {
      const arrivals = [...(this.#arrivalsMs.get(id)?.values() ?? [])];
      return arrivals.filter((atMs) => this.#isPastGrace(atMs)).length >= requiredSites;
    });
    if (durable.length >= this.#rule.keep) return undefined;
    return `although only [${durable.map(({ name }) => name).join(', ')}] supersede it`;
  }

  #isPastGrace(sinceMs: number): boolean {
    return this.#clock.wallMs() - sinceMs >= this.#rule.graceMs;
  }
}
