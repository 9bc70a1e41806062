/**
 * Clients that change objects, buckets, keys and quotas in a protected pair, and record everything that they see. For
 * each kind of subject, one writer follows the balancer's check, and one stays with each site. The readers stay with
 * their sites too, also with one that is cut off, because that is where stale answers would appear.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { mapBounded } from '../../../../src/base/async/promises.ts';
import { errorCodes } from '../../../../src/base/errors.ts';
import { pick, type Random } from '../../../../src/base/random.ts';
import { findViolation, type Operation } from '../../../store/linearizability/checker.ts';
import { S3Client } from '../../../support/client.ts';
import type { Site, SiteNode } from '../../../support/machine-sites.ts';
import { trace } from '../../../support/seeds.ts';
import {
  type Answer,
  answerOf,
  codeOf,
  type Entrance,
  type Kind,
  type Request,
  type Subject,
  subjects,
  unconfirmed,
} from './subjects.ts';

export type MixedPlan = {
  readonly sites: readonly Site[];
  readonly random: Random;
  /** The longest pause between two requests of a reader. Writers are slower, so that each change is read. */
  readonly maxPauseMs: number;
  /** The certificate of the nodes, if they use TLS. */
  readonly ca?: string;
};

export type MixedReport = {
  /** For each kind, the longest time that the writer behind the balancer needed for one change, with its retries. */
  readonly longestPauseMs: Readonly<Partial<Record<Kind, number>>>;
  readonly answers: number;
  /** How often each error was seen. */
  readonly errors: Readonly<Record<string, number>>;
};

type Recorded = Operation & { readonly register: string; readonly by: string };
type Route = { readonly name: string; readonly timeoutMs: number; choose(): Site };

const kinds = Object.keys(subjects) as Kind[];
/** A request waits for up to 20 seconds while its bucket fails over, and its late answer must be right as well. */
const patientMs = 25_000;
/** The impatient readers go on asking while the others wait. */
const readerTimeoutsMs = [2_000, 5_000, patientMs];
const balancedTimeoutMs = 8_000;
/** A revocation waits ten seconds for the other site. */
const adminTimeoutMs = 15_000;
const retryMs = 500;
const patiently = { timeout: 120_000, interval: 250 };

/** The errors that tell a client to try again. Any other one is a fault of the store. */
const temporary = new Set([
  ...['ServiceUnavailable', 'SlowDown', 'OperationAborted', 'ABORT_ERR', 'ECONNREFUSED', 'ECONNRESET', 'EPIPE'],
  unconfirmed,
  ...Object.entries(errorCodes).flatMap(([code, { kind }]) => (kind === 'retry' || kind === 'wait' ? [code] : [])),
]);
/** A request with one of these errors has not reached a server. */
const unsent = new Set(['ECONNREFUSED', 'not_serving']);

export class MixedClients {
  readonly #plan: MixedPlan;
  readonly #history: Recorded[] = [];
  readonly #subjects: Subject[] = [];
  /** The subject of each writer, and the one before. */
  readonly #recent = new Map<string, readonly Subject[]>();
  readonly #changes = new Map<Kind, number>();
  readonly #wrongErrors = new Set<string>();
  readonly #running: Promise<unknown>;
  #report = emptyReport();
  #balanced: Site;
  #isStopped = false;

  constructor(plan: MixedPlan) {
    this.#plan = plan;
    this.#balanced = plan.sites[0] as Site;
    const balancer = { name: 'balancer', timeoutMs: balancedTimeoutMs, choose: () => this.#balanced };
    const routes = [balancer, ...plan.sites.map((site) => routeTo(site, patientMs))];
    this.#running = Promise.all([
      this.#balance(),
      ...routes.flatMap((route) => kinds.map((kind) => this.#write(kind, route))),
      ...plan.sites.flatMap((site) => readerTimeoutsMs.map((ms) => this.#read(routeTo(site, ms)))),
    ]);
    this.#running.catch(() => undefined); // `stop` reports the failure.
  }

  /** Waits until each writer behind the balancer has made this many more changes. */
  async progress(changes: number): Promise<void> {
    const before = new Map(this.#changes);
    const stuck = () => kinds.filter((kind) => (this.#changes.get(kind) ?? 0) < (before.get(kind) ?? 0) + changes);
    await expect.poll(stuck, { ...patiently, message: 'the kinds of changes that make no progress' }).toEqual([]);
  }

  /** Returns what has happened since the last call. */
  takeReport(): MixedReport {
    const report = this.#report;
    this.#report = emptyReport();
    return report;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  /** Reads every subject through both sites, which must be healthy. Call it after `stop`. */
  async readAll(): Promise<void> {
    const requests = this.#subjects.flatMap(({ reads }) => [...new Set(reads)]);
    for (const site of this.#plan.sites) {
      const send = (request: Request) => this.#send(request, routeTo(site, patientMs));
      await mapBounded(requests, 8, (request) => expect.poll(() => send(request), patiently).toBe(true));
    }
  }

  /** Describes each history that is not linearizable, and each error that must not occur. */
  findFaults(): string[] {
    const histories = Map.groupBy(this.#history, ({ register }) => register);
    const violations = [...histories].flatMap(([register, history]) => {
      const violation = findViolation(history);
      return violation === undefined ? [] : [describeViolation(register, history, violation)];
    });
    return [...violations, ...this.#wrongErrors];
  }

  /** Like HAProxy, it prefers the first site that passes the check, and stays where it is if none does. */
  async #balance(): Promise<void> {
    const { sites, random } = this.#plan;
    while (!this.#isStopped) {
      const passes = await Promise.all(sites.map(({ nodes }) => passesCheck(pick(random, nodes))));
      this.#balanced = sites[passes.indexOf(true)] ?? this.#balanced;
      await sleep(retryMs);
    }
  }

  async #write(kind: Kind, route: Route): Promise<void> {
    const writer = `${kind}-${route.name}`;
    for (let number = 1; !this.#isStopped; number++) {
      const subject = subjects[kind](`${writer}-${number}`, this.#plan.random);
      this.#subjects.push(subject);
      this.#recent.set(writer, [subject, ...(this.#recent.get(writer) ?? []).slice(0, 1)]);
      for (const change of subject.changes) {
        await this.#pause(route.name === 'balancer' ? 6 : 12);
        const begunMs = performance.now();
        while (!this.#isStopped && !(await this.#send(change, route))) await sleep(retryMs);
        if (this.#isStopped) return;
        if (route.name === 'balancer') this.#countChange(kind, performance.now() - begunMs);
      }
    }
  }

  #countChange(kind: Kind, durationMs: number): void {
    const { longestPauseMs } = this.#report;
    this.#changes.set(kind, (this.#changes.get(kind) ?? 0) + 1);
    longestPauseMs[kind] = Math.max(longestPauseMs[kind] ?? 0, Math.round(durationMs));
  }

  async #read(route: Route): Promise<void> {
    const { random } = this.#plan;
    while (!this.#isStopped) {
      await this.#pause(1);
      const choices = random.integer(5) === 0 ? this.#subjects : [...this.#recent.values()].flat();
      if (!(await this.#send(pick(random, pick(random, choices).reads), route))) await sleep(retryMs);
    }
  }

  #pause(factor: number): Promise<void> {
    return sleep(1 + this.#plan.random.integer(factor * this.#plan.maxPauseMs));
  }

  /** Returns false if the request must be repeated. After an error, it may take effect at any later time, or never. */
  async #send({ title, send, proves, effect }: Request, route: Route): Promise<boolean> {
    const site = route.choose();
    const calledMs = performance.now();
    const { code, text } = await send(entranceOf(pick(this.#plan.random, site.nodes), route.timeoutMs, this.#plan.ca));
    const facts = proves[code]?.(text);
    const by = `${title} at ${site.name}: ${code}`;
    const returnedMs = facts === undefined ? Infinity : performance.now();
    for (const fact of facts ?? (effect === undefined || unsent.has(code) ? [] : [effect]))
      this.#history.push({ ...fact, calledMs, returnedMs, by });
    if (facts !== undefined) {
      this.#report.answers += 1;
      return true;
    }
    const error = `${title} ${route.name === 'balancer' ? 'behind the balancer' : `at ${site.name}`}: ${code}`;
    this.#report.errors[error] = (this.#report.errors[error] ?? 0) + 1;
    if (!temporary.has(code)) this.#wrongErrors.add(`${error}: ${text}`);
    trace(`${error}: ${findMessage(text)}`);
    return code === unconfirmed;
  }
}

function emptyReport() {
  return { longestPauseMs: {} as Partial<Record<Kind, number>>, answers: 0, errors: {} as Record<string, number> };
}

function routeTo(site: Site, timeoutMs: number): Route {
  return { name: site.name, timeoutMs, choose: () => site };
}

function findMessage(text: string): string {
  return /<Message>(.*)<\/Message>/s.exec(text)?.[1] ?? text;
}

async function passesCheck({ machine }: SiteNode): Promise<boolean> {
  const asking = fetch(`http://${machine.address}:9101/readyz?active`, { signal: AbortSignal.timeout(2_000) });
  return (await asking.then((response) => response.text()).catch(() => undefined)) === 'ok\n';
}

function entranceOf({ target, admin }: SiteNode, timeoutMs: number, ca: string | undefined): Entrance {
  const endpoint = ca === undefined ? target.endpoint : target.endpoint.replace('http:', 'https:');
  return {
    admin: (call) => answerOf(call(admin, { signal: AbortSignal.timeout(Math.max(timeoutMs, adminTimeoutMs)) })),
    s3: async (ask, key): Promise<Answer> => {
      using client = new S3Client({ ...target, ...key, endpoint, ca, timeoutMs });
      try {
        const { status, body } = await client.ask(ask);
        return { code: codeOf(status, String(body)), text: String(body) };
      } catch (error) {
        return { code: String((error as NodeJS.ErrnoException).code), text: String(error) };
      }
    },
  };
}

/** Shows all changes up to the violation, and the last few reads. */
function describeViolation(register: string, history: readonly Recorded[], violation: Operation): string {
  const earlier = history.filter(({ calledMs }) => calledMs <= violation.returnedMs);
  const shown = earlier.filter((each, at) => each.kind !== 'read' || each === violation || at >= earlier.length - 4);
  const seconds = (ms: number) => (ms / 1000).toFixed(3);
  const lines = shown.map((each) => {
    const times = `${seconds(each.calledMs)} to ${seconds(each.returnedMs)} s`;
    return `${each === violation ? '>' : ' '} ${times}: ${each.kind} ${each.value ?? 'nothing'} (${each.by})`;
  });
  return [`No order explains the history of ${register}:`, ...lines].join('\n');
}
