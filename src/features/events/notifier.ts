/** Runs the jobs that deliver events and limit their queues. In a site of several nodes, the coordinator runs them. */

import type { CallOptions } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import type { JobRules, JobRunner } from '../../base/jobs/runner.ts';
import type { Log } from '../../base/observe/log.ts';
import { counted } from '../../base/text/counted.ts';
import { hourMs, MiB } from '../../base/units.ts';
import { type Issue, issue } from '../../contracts/admin/issues.ts';
import type { WebhookStatus } from '../../contracts/admin/webhook-status.ts';
import { readRecord } from '../../store/catalog/stored.ts';
import type { Kv } from '../../store/kv/kv.ts';
import { Delivery, pollMs } from './delivery.ts';
import { type Sender, timeOf } from './message.ts';
import { eventQueueCodec, eventQueueKey } from './queue-record.ts';
import { findQueues, hasDroppedLately, oldestEvent, trimQueue } from './queues.ts';
import { Webhook, type WebhookSettings } from './webhook.ts';

export type NotifierDependencies = {
  readonly kv: Kv;
  readonly clock: Clock;
  /** The date by which events become too old. By default, that of `clock`. */
  readonly passedMs?: () => number;
  readonly log: Log;
  readonly runner: JobRunner;
  readonly webhooks: readonly WebhookSettings[];
  readonly maxWaiting: number;
  readonly sender: () => Sender;
  readonly isCatalogOld: () => boolean;
};

/** The queues get equal shares of this space in the catalog. */
const maxBytesOfAllQueues = 512 * MiB;
/** Counting a long queue takes time, so the pause after it is this many times as long, up to a limit. */
const countPauseFactor = 20;
const maxCountPauseMs = 30_000;
/** A webhook counts as a problem when an event has waited this long. */
const lateMs = 60_000;

export class Notifier {
  readonly #deps: NotifierDependencies;
  readonly #deliveries = new Map<string, Delivery>();
  readonly #stack = new AsyncDisposableStack();

  constructor(deps: NotifierDependencies) {
    this.#deps = deps;
    const { kv, clock, sender, runner } = deps;
    for (const settings of deps.webhooks) {
      const { name } = settings;
      const webhook = this.#stack.adopt(new Webhook(settings, clock), (each) => each.close());
      const delivery = new Delivery({ kv, clock, name, webhook, sender });
      this.#deliveries.set(name, delivery);
      const jobs = this.#stack.use(runner.group({ subject: { webhook: name } }));
      // An old catalog has events that were sent long ago, about objects that may have changed since.
      const rules: JobRules = { on: 'coordinator', withOldCatalog: 'pause', pauseMs: pollMs, stalledAfterMs: hourMs };
      jobs.every('delivery of events', rules, (call, control) => delivery.round(call, control));
    }
    // Without webhooks, events can only come from rules that another site or a backup has brought.
    const pauseMs = deps.webhooks.length === 0 ? 10_000 : 1_000;
    // Clients can write to an old catalog, so its queues need their limit too.
    this.#stack.use(
      runner.every('event queues', { on: 'coordinator', withOldCatalog: 'run', pauseMs }, (call) =>
        this.#trimQueues(call),
      ),
    );
  }

  stop(): Promise<void> {
    return this.#stack.disposeAsync();
  }

  /** The report comes from the catalog, so all nodes give the same one. */
  async report(options: CallOptions): Promise<{ webhooks: WebhookStatus[]; issues: Issue[] }> {
    const { kv, clock } = this.#deps;
    const webhooks: WebhookStatus[] = [];
    for (const name of await this.#names(options)) {
      const queue = (await readRecord(kv, eventQueueCodec, eventQueueKey(name), options))?.record;
      const oldest = await oldestEvent(kv, name, options);
      const { waiting = 0, dropped = 0, gapFromMs: fromMs = 0, gapToMs: toMs = 0 } = queue ?? {};
      webhooks.push({
        name,
        waiting: oldest === undefined ? 0 : Math.max(1, waiting),
        delayMs: oldest === undefined ? 0 : Math.max(0, Math.floor(clock.wallMs()) - timeOf(oldest)),
        error: oldest && (this.#deps.isCatalogOld() ? 'no events are sent while the catalog is old' : queue?.error),
        dropped,
        gap: hasDroppedLately(queue, this.#passedMs()) ? { fromMs, toMs } : undefined,
      });
    }
    return { webhooks, issues: webhooks.flatMap(problemsOf) };
  }

  async #names(options: CallOptions): Promise<string[]> {
    return [...new Set([...this.#deliveries.keys(), ...(await findQueues(this.#deps.kv, options))])].sort();
  }

  async #trimQueues(options: CallOptions): Promise<void> {
    const { kv, clock, log, maxWaiting } = this.#deps;
    const startMs = clock.monotonicMs();
    let hasDropped = false;
    const names = await this.#names(options);
    const maxBytes = maxBytesOfAllQueues / names.length;
    for (const webhook of names) {
      const delivery = this.#deliveries.get(webhook);
      const isConfigured = delivery !== undefined;
      const error = isConfigured ? delivery.error : 'it is missing from the option `webhooks`';
      const nowMs = this.#passedMs();
      const dropped = await trimQueue({ kv, webhook, isConfigured, error, maxWaiting, maxBytes, nowMs }, options);
      if (dropped > 0) log.error('Events were dropped before the webhook received them.', { webhook, dropped });
      hasDropped ||= dropped > 0;
    }
    const tookMs = clock.monotonicMs() - startMs;
    // While events are being dropped, a long pause would let the queue grow far beyond its limit.
    await clock.sleep(Math.min(maxCountPauseMs, tookMs * (hasDropped ? 2 : countPauseFactor)), options);
  }

  #passedMs(): number {
    return Math.floor(this.#deps.passedMs?.() ?? this.#deps.clock.wallMs());
  }
}

function problemsOf({ name, waiting, delayMs, error, gap }: WebhookStatus): Issue[] {
  const problems = [];
  if (delayMs >= lateMs) {
    const reason = error ?? 'it accepts them more slowly than they are created';
    const message = `${counted(waiting, 'event waits', 'events wait')} for webhook ${name}: ${reason}.`;
    problems.push(issue('webhook.behind', { webhook: name }, message));
  }
  if (gap !== undefined) {
    const [from, to] = [gap.fromMs, gap.toMs].map((ms) => new Date(ms).toISOString());
    const message =
      `Webhook ${name} has missed events from ${from} to ${to}, because too many were waiting or they waited too ` +
      'long. Its receiver must list the buckets to catch up. This problem ends a day after the last loss.';
    problems.push(issue('webhook.missed_events', { webhook: name }, message));
  }
  return problems;
}
