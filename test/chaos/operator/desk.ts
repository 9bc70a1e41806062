/**
 * A `Desk` is the operator's access to one node: a case uses it to run commands, send requests, and stop or start the
 * machine. A case can end early in two ways. A `WrongEffect` is always a finding. Any other error, such as a failed
 * command, is a finding only in a drill, because in a random run a fault may have caused it.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { Random } from '../../../src/base/random.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { Ask, S3Answer } from '../../support/client.ts';
import { isWhole } from '../../support/whole.ts';
import type { CommandResult } from '../backends/backend.ts';
import { describeAnswer, isSuccess, type Key, send } from '../clients/endpoints.ts';
import { documentOf } from '../clients/session.ts';
import { rootKey, type Site } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { runLine } from './run-line.ts';

export const manners = ['once', 'twice', 'interrupted'] as const;
export type Manner = (typeof manners)[number];

type Request = Partial<Ask> & { readonly key?: Key };

export class WrongEffect extends Error {}

/** The state that all desks of one case share. */
export type CaseContext = {
  readonly world: World;
  readonly random: Random;
  readonly manner: Manner;
  readonly patienceMs: number;
  /** The steps that tidy up after the case. The last one runs first. */
  readonly cleanups: (() => unknown)[];
};

/** How long the last complete run of each command took, so that an interruption can come in its middle. */
const durationsMs = new Map<string, number>();
let lastNumber = 0;

/** Returns a name that nothing else in the run has. */
export function uniqueName(prefix = 'desk-'): string {
  return `${prefix}${++lastNumber}`;
}

/** `claim` is a sentence without its period, and says what should be true. */
export function check(isTrue: unknown, claim: string): asserts isTrue {
  if (!isTrue) throw new WrongEffect(`It is not true that ${claim}.`);
}

export function checkEqual(actual: unknown, expected: unknown, what: string): void {
  if (isDeepStrictEqual(actual, expected)) return;
  const [found, wanted] = [actual, expected].map((value) => JSON.stringify(value)?.slice(0, 600));
  throw new WrongEffect(`For ${what}, the test expected ${wanted}, but found ${found}.`);
}

/** Ends the case if its situation does not exist. */
export function required<T>(value: T | undefined, what: string): T {
  if (value === undefined) throw new Error(`The case needs ${what}.`);
  return value;
}

/** A time from a wrong clock is not between `sinceMs` and now, so a case never relies on it. */
export function isSince(sinceMs: number, claimedMs = 0): boolean {
  return claimedMs > sinceMs && claimedMs <= now();
}

/** Without a terminal, commands print lines of JSON. */
export function rowsOf<Row>({ out }: CommandResult): Row[] {
  return out.split('\n').flatMap((line) => (line === '' ? [] : [JSON.parse(line)]));
}

export class Desk {
  readonly world: World;
  readonly random: Random;
  readonly node: Node;
  readonly #context: CaseContext;

  constructor(context: CaseContext, node: Node) {
    this.world = context.world;
    this.random = context.random;
    this.node = node;
    this.#context = context;
  }

  get site(): Site {
    return this.world.deployment.site(this.node.site);
  }

  /** The options for a call of the admin API. */
  get call(): { readonly signal: AbortSignal } {
    return { signal: AbortSignal.timeout(this.#context.patienceMs) };
  }

  at(node: Node): Desk {
    return new Desk(this.#context, node);
  }

  inSite(name: string): Desk {
    return name === this.node.site ? this : this.at(this.world.deployment.site(name).nodes[0] as Node);
  }

  /** Returns a desk in each site of the deployment. */
  inAllSites(): Desk[] {
    return this.world.deployment.sites.map(({ name }) => this.inSite(name));
  }

  async atGroupHome(): Promise<Desk> {
    return this.inSite((await this.status()).group?.home ?? this.node.site);
  }

  /** Returns an unused path that all machines see. */
  newPath(): string {
    return this.world.deployment.shared(uniqueName());
  }

  /** Like all lines in a case, `line` lacks the word `copyset`. */
  attempt(line: string, timeoutMs = this.#context.patienceMs): Promise<CommandResult> {
    return runLine(this.world, this.node, `copyset ${line}`, timeoutMs);
  }

  /** Runs a command that must succeed. */
  async run(line: string): Promise<CommandResult> {
    const result = await this.attempt(line);
    if (result.code !== 0) throw this.#failure(line, result);
    return result;
  }

  async rows<Row>(line: string): Promise<Row[]> {
    return rowsOf(await this.run(line));
  }

  /** Returns the last line that the command prints. */
  async value<Value>(line: string): Promise<Value> {
    const value = (await this.rows<Value>(line)).at(-1);
    check(value !== undefined, `\`${line}\` prints a result`);
    return value;
  }

  /**
   * Runs the command that the case is about: once; twice at the same time, and then again; or interrupted, and then
   * again. A repetition may be refused because the work is done, so only the effect tells whether all went well.
   */
  async change(line: string): Promise<void> {
    const { manner } = this.#context;
    const [name = ''] = /^[a-z]+( [a-z-]+(?= |$))?/.exec(line) ?? [];
    const startedMs = now();
    if (manner === 'once') {
      await this.run(line);
      durationsMs.set(name, now() - startedMs);
      return;
    }
    const results =
      manner === 'twice'
        ? await Promise.all([this.attempt(line), this.attempt(line)])
        : [await this.attempt(line, 2 + Math.floor(this.random.float() * (durationsMs.get(name) ?? 100)))];
    this.world.timeline.count(`manner: ${manner}`, manner === 'twice' || results[0]?.code === 'interrupted');
    // The server may still be working for the interrupted command.
    const last = await this.until(`the end of the earlier \`${name}\``, async () => {
      const result = await this.attempt(line);
      return !result.out.includes('is moving to another site; try again') && result;
    });
    const isRefused = last.code === 2 || last.out.includes('"errorCode":"not_found"');
    const mayBeDone = isRefused && this.world.plan.drill !== undefined;
    if (!mayBeDone && [...results, last].every(({ code }) => code !== 0)) throw this.#failure(line, last);
  }

  /** Runs a command that must fail. `reason` keeps a mistake in the line from counting as a refusal. */
  async refused(line: string, reason: RegExp): Promise<CommandResult> {
    const result = await this.attempt(line);
    check(result.code !== 0, `${this.node.name} refuses \`${line}\``);
    if (result.code === 'interrupted' || !reason.test(result.out + result.err)) throw this.#failure(line, result);
    this.world.timeline.count('check: a command is refused');
    return result;
  }

  #failure(line: string, { code, out, err }: CommandResult): Error {
    return new Error(`On ${this.node.name}, \`${line}\` ended with ${code}: ${out.slice(-500)}${err.slice(-700)}`);
  }

  status(): Promise<StoreStatus> {
    return this.node.admin.status({}, this.call);
  }

  /** `path` begins with the bucket. By default, the request has the root key. */
  async send(method: string, path: string, { key = rootKey, ...rest }: Request = {}): Promise<S3Answer> {
    const { site, host } = this.node;
    const hasTls = this.world.deployment.sites.some(({ name, plan }) => name === site && plan.hasTls);
    const answer = await send({ site, host, hasTls }, key, { method, target: `/${path}`, ...rest });
    const result = isSuccess(answer) ? answer.status : describeAnswer(answer);
    this.world.timeline.log('requests', `operator ${host.name} ${method} /${path} -> ${result}`);
    return answer;
  }

  /** Returns a success or a refusal. Like a stock client, it repeats a request for which the store is unavailable. */
  async ask(method: string, path: string, rest?: Request): Promise<S3Answer> {
    const attempt = async () => {
      const answer = await this.send(method, path, rest);
      if (answer.status === 0 || answer.status >= 500) throw new Error(describeAnswer(answer));
      return answer;
    };
    // Under faults, a failed write can take effect much later, so the case would no longer know its objects.
    const mayRepeat = method === 'GET' || this.world.disturbances.size === 0;
    return await (mayRepeat ? this.until(`an answer to ${method} /${path}`, attempt) : attempt());
  }

  /** Sends a request that must succeed. */
  async request(method: string, path: string, rest?: Request): Promise<S3Answer> {
    const answer = await this.ask(method, path, rest);
    if (isSuccess(answer)) return answer;
    throw new Error(`${this.node.name} answers ${method} /${path} with ${describeAnswer(answer)}`);
  }

  /** Stores a setting of a bucket, such as `lifecycle`. */
  async configure(bucket: string, setting: string, document: string): Promise<void> {
    await this.request('PUT', `${bucket}?${setting}=`, documentOf(document));
  }

  /** Repeats `attempt` while it throws or returns false. */
  async until<T>(what: string, attempt: () => Promise<T | false>): Promise<T> {
    const endMs = now() + this.#context.patienceMs;
    for (let pauseMs = 100; ; pauseMs = Math.min(2_000, 1.5 * pauseMs)) {
      let reason = '';
      const result = await attempt().catch((error: Error) => {
        reason = error.message;
        return false as const;
      });
      if (result !== false) return result;
      if (now() > endMs) throw new Error(`At ${this.node.name}, the test timed out waiting for ${what}. ${reason}`);
      await sleep(pauseMs);
    }
  }

  untilStatus(what: string, isReached: (status: StoreStatus) => unknown): Promise<StoreStatus> {
    return this.until(what, async () => {
      const status = await this.status();
      if (!isReached(status)) throw new Error([status.summary, ...status.problems].join(' '));
      return status;
    });
  }

  /** Waits until the data is safe, and no copies are moving. */
  untilSettled(): Promise<StoreStatus> {
    return this.untilStatus(
      'all copies',
      ({ safety, isRebalancing, jobs }) =>
        isWhole(safety) && !isRebalancing && !jobs.some(({ kind }) => kind === 'repair' || kind === 'rebalance'),
    );
  }

  afterwards(cleanup: () => unknown): void {
    this.#context.cleanups.push(cleanup);
  }

  /** Adds a cleanup that runs after all those of `afterwards`, when no guest, target or edge is left. */
  lastly(cleanup: () => unknown): void {
    this.#context.cleanups.unshift(cleanup);
  }

  /** If a fault makes this command fail, it is repeated after the faults. */
  runAfterwards(line: string): void {
    this.afterwards(async () => {
      const { code } = await this.attempt(line);
      if (code !== 0 && code !== 2) this.world.unfinished.push({ node: this.node, line: `copyset ${line}` });
    });
  }

  /** Records a fault that belongs to the situation, so that the other checks give `status` time to notice it. */
  disturb(sentence: string): void {
    this.world.timeline.say(sentence);
    this.world.lastFaultMs = now();
  }

  /** Kills the machine. If it belongs to the deployment, it starts again when the case ends, at the latest. */
  async stop(): Promise<void> {
    const { host } = this.node;
    this.disturb(`The operator stops ${host.name}.`);
    await host.kill();
    if (this.world.deployment.nodes.includes(this.node)) this.afterwards(() => host.state === 'down' && this.start());
  }

  async start(): Promise<void> {
    this.disturb(`The operator starts ${this.node.name}.`);
    this.node.host.boot();
    await this.untilStatus('the server', ({ state }) => state === 'serving');
  }
}
