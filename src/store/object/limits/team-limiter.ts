/** Keeps the token buckets of all teams that have limits. A node has one limiter, in its main thread. */
import { TokenBucket } from '../../../base/async/token-bucket.ts';
import type { Clock } from '../../../base/clock.ts';
import type { Membership, TeamLimits } from '../../../base/teams/team.ts';
import type { ByteRate, LimitCalls, WritePace } from './contract.ts';
import { UploadPermits } from './upload-permits.ts';

type Budget = Readonly<Record<keyof TeamLimits, TokenBucket>> & { readonly uploads: UploadPermits; usedAtMs: number };

/** Only administrators can give a team limits, so it is enough to forget unused budgets after this time. */
const keepMs = 24 * 60 * 60 * 1000;

export class TeamLimiter {
  readonly #clock: Clock;
  readonly #budgets = new Map<string, Budget>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  readonly calls: LimitCalls = {
    payForRequest: async (member, options = {}) => {
      const budget = this.#budgetOf(member);
      setLimits(budget, member.limits);
      return (await budget.requests.take(1, options)).waitedMs;
    },
    payForBody: async (member, bytes, options = {}) => {
      const { writeBytes } = this.#budgetOf(member);
      if (bytes > 0) return (await writeBytes.take(bytes, options)).waitedMs;
      writeBytes.giveBack(-bytes);
      return 0;
    },
    payForBytes: (member, rate, bytes, options = {}) => this.#budgetOf(member)[rate].takeSlice(bytes, options),
    chargeRequests: async (member, requests) => this.#budgetOf(member).requests.charge(requests),
    takeUploadPermit: (member, { announce, signal }) => {
      const { uploads } = this.#budgetOf(member);
      const { isFull } = uploads;
      const sinceMs = this.#clock.monotonicMs();
      return uploads.run(() => announce(isFull ? this.#clock.monotonicMs() - sinceMs : 0), { signal });
    },
  };

  /** Call this when a write begins. Returns undefined if the team has no such limit. */
  paceOf(member: Membership, rate: ByteRate = 'writeBytes'): WritePace | undefined {
    if (member.limits?.[rate] === undefined) return undefined;
    const bucket = this.#budgetOf(member)[rate];
    const before = bucket.emptyMs;
    return {
      pay: async (bytes, options) => {
        for (let left = bytes; left > 0;) left -= (await bucket.takeSlice(left, options)).amount;
      },
      waitedMs: () => bucket.emptyMs - before,
    };
  }

  #budgetOf({ team, limits }: Membership): Budget {
    const budget = this.#budgets.getOrInsertComputed(team, () => this.#newBudget(limits));
    budget.usedAtMs = this.#clock.monotonicMs();
    return budget;
  }

  #newBudget(limits: TeamLimits | undefined): Budget {
    const nowMs = this.#clock.monotonicMs();
    for (const [team, { usedAtMs }] of this.#budgets) if (nowMs - usedAtMs > keepMs) this.#budgets.delete(team);
    const budget = {
      requests: new TokenBucket(this.#clock),
      readBytes: new TokenBucket(this.#clock),
      writeBytes: new TokenBucket(this.#clock),
      uploads: new UploadPermits(),
      usedAtMs: nowMs,
    };
    setLimits(budget, limits);
    return budget;
  }
}

function setLimits(budget: Budget, limits: TeamLimits = {}): void {
  budget.requests.setRate(limits.requests);
  budget.readBytes.setRate(limits.readBytes);
  budget.writeBytes.setRate(limits.writeBytes);
  budget.uploads.setRate(limits.writeBytes);
}
