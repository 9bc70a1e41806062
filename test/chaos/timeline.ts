/** What has happened in a run, in sentences and in counts. */
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';

export const promises = {
  data: 'No acknowledged write is lost, and no deleted object returns.',
  exclusion: 'Conditional writes and locks exclude each other.',
  retention: 'Nothing expires early, and no locked version goes.',
  schedule: 'What is due happens: expiry, collection, scrubs, backups and pruning.',
  isolation: "No tenant receives another tenant's bytes, or stops the others.",
  status: '`status` is true.',
  advice: 'Doing what `status` says makes the store healthy again.',
  commands: 'A command does what it says, and weakens no guarantee without --force.',
  trend: 'Under a steady load, nothing keeps getting worse.',
  crash: 'No server or command ends with an internal error.',
  test: 'The test itself can run, and its clients and faults have an effect.',
} as const;

export type Finding = { readonly promise: keyof typeof promises; readonly text: string };

/** How often something was tried and how often it took effect, by names such as `fault: power loss`. */
export type Counts = Record<string, { tried: number; effective: number }>;

export type Outcome = {
  readonly findings: Finding[];
  readonly counts: Counts;
  readonly seconds: number;
  /** The CPU time of the test and all its servers and commands. */
  readonly cpuSeconds?: number;
  /** Two simulated runs with the same digest had the same events and logs. */
  readonly digest?: string;
};

let lastMs = 0;

/**
 * The true time in milliseconds since the epoch. It rises with every call, also while virtual time stands still, so
 * that a read always counts as later than the answer that it follows.
 */
export function now(): number {
  lastMs = Math.max(lastMs + 0.0005, performance.timeOrigin + performance.now());
  return lastMs;
}

/** The time of day in UTC, as in the logs of the servers. */
export function timeOf(ms: number): string {
  return Number.isFinite(ms) ? new Date(ms).toISOString().slice(11, 23) : 'never';
}

/** Beyond this number for one promise, findings are only in the log. */
const maxFindings = 200;

export class Timeline {
  readonly findings: Finding[] = [];
  readonly counts: Counts = {};
  readonly folder: string;
  readonly #keepsGoing: boolean;

  constructor(folder: string, { keepsGoing = false } = {}) {
    this.folder = folder;
    this.#keepsGoing = keepsGoing;
  }

  /** Whether the remaining checks are skipped because of a finding. */
  get hasGivenUp(): boolean {
    return this.findings.length > 0 && !this.#keepsGoing;
  }

  say(sentence: string): void {
    this.log('timeline', sentence);
  }

  log(file: string, text: string): void {
    appendFileSync(join(this.folder, `${file}.log`), `${timeOf(now())} ${text}\n`);
  }

  count(name: string, isEffective = true): void {
    const { tried, effective } = this.counts[name] ?? { tried: 0, effective: 0 };
    this.counts[name] = { tried: tried + 1, effective: effective + Number(isEffective) };
  }

  report(promise: Finding['promise'], text: string): void {
    const earlier = this.findings.filter((each) => each.promise === promise);
    if (earlier.length < maxFindings) this.findings.push({ promise, text });
    this.log('findings', text);
  }
}
