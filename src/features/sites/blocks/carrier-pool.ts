/** The carriers as one intake sees them: which node gets a block, and which one takes over if that node fails. */
import { type CallOptions, LinkedAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { allDone } from '../../../base/async/promises.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { isCodedClass } from '../../../contracts/storage/erasure-code.ts';
import type { SiteNodes } from '../replication.ts';
import type { Task, TaskReport, Whole } from './carrier.ts';
import type { Downloader } from './download.ts';
import { isUnavailableInSource } from './store-block.ts';

/** Calls the carrier of a node, which may be this one. */
export type CarrierCalls = {
  readonly carry: (node: string, task: Task, options: CallOptions) => Promise<TaskReport>;
  readonly protect: (node: string, whole: Whole, options: CallOptions) => Promise<void>;
};

type PoolOptions = CarrierCalls & {
  readonly clock: Clock;
  readonly cluster: SiteNodes | undefined;
  /** This node's downloader. It stands for the carriers that have not reported yet. */
  readonly downloader: Pick<Downloader, 'measuredWindowBytes' | 'wantsDifferences'>;
};

type NodeLoad = {
  readonly name: string;
  /** The size of the tasks that the node has not finished. */
  bytes: number;
  /** Of two nodes with the same load, the one with the lower number has waited longer for work. */
  chosenAs: number;
  avoidUntilMs: number;
  nextAvoidMs: number;
  windowBytes?: number;
};

type RunningTask = {
  readonly node: NodeLoad;
  readonly bytes: number;
  readonly beganMs: number;
  readonly abort: LinkedAbort;
  limit?: { readonly ms: number; readonly stop: () => void } | undefined;
};

type FinishedTask = { readonly node: NodeLoad; readonly tookMs: number; readonly bytes: number };

const maxTries = 3;
/** A node that has failed gets no work for a while, unless all others have failed too. Each relapse doubles that. */
const avoidMs = { first: 15_000, max: 8 * 60_000 };
const trusted = { avoidUntilMs: Number.NEGATIVE_INFINITY, nextAvoidMs: avoidMs.first };
/** A task is overdue after this time plus a multiple of what the other nodes have needed for theirs. */
const overdue = { afterMs: 10_000, factor: 4 };

export class CarrierPool {
  readonly #options: PoolOptions;
  readonly #loads = new Map<string, NodeLoad>();
  /** The running tasks that another node could take over. */
  readonly #limitable = new Set<RunningTask>();
  /** The last task for which each node has fetched plain blocks. */
  readonly #finished = new Map<NodeLoad, FinishedTask>();
  #choices = 0;
  #wantsDifferences: boolean | undefined;

  constructor(options: PoolOptions) {
    this.#options = options;
  }

  /** The sum of the windows of the carriers that get work. */
  get windowBytes(): number {
    const usual = this.#options.downloader.measuredWindowBytes;
    return this.#usable().reduce((sum, { windowBytes = usual }) => sum + windowBytes, 0);
  }

  /** Whether the link is so slow that a search for bases is worthwhile, according to the last report. */
  get wantsDifferences(): boolean {
    return this.#wantsDifferences ?? this.#options.downloader.wantsDifferences;
  }

  /** Divides the blocks into one task for each node that gets some, and calls `onDone` for each that succeeds. */
  async deal(all: Task, onDone: (task: Task, report: TaskReport) => void, options: CallOptions): Promise<void> {
    const { cluster } = this.#options;
    const usable = this.#usable();
    const shares = Map.groupBy(all.blocks, ({ name, bytes }) => {
      // A node that will hold a copy saves one transfer within the site. Fragments go to most nodes anyway.
      const holders = isCodedClass(all.classId) ? [] : (cluster?.holdersOf({ name, classId: all.classId }) ?? []);
      const near = usable.filter((node) => holders.includes(node.name));
      const node = this.#leastBusy(near.length > 0 ? near : usable);
      node.bytes += bytes;
      return node;
    });
    const run = async ([first, blocks]: [NodeLoad, Task['blocks']]) => {
      const task = { ...all, blocks };
      first.bytes -= bytesOf(blocks);
      onDone(
        task,
        await this.#tryNodes(first, (node, isLast) => this.#carry(node, task, { isLast, ...options }), options),
      );
    };
    await allDone([...shares].map(run));
  }

  /** Lets the least busy node commit the early part with the whole content. That has no time limit. */
  protect(whole: Whole, options: CallOptions): Promise<void> {
    const first = this.#leastBusy(this.#usable());
    return this.#tryNodes(first, ({ name }) => this.#options.protect(name, whole, options), options);
  }

  async #tryNodes<T>(first: NodeLoad, work: (node: NodeLoad, isLast: boolean) => Promise<T>, { signal }: CallOptions) {
    const tried = new Set<NodeLoad>();
    const untried = () => this.#live().filter((each) => !tried.has(each));
    for (let node = first; ; node = this.#leastBusy(this.#usable(untried()))) {
      const isLast = tried.add(node).size === maxTries || untried().length === 0;
      try {
        return await work(node, isLast);
      } catch (error) {
        throwIfAborted(signal);
        throwIfBug(error);
        // Every node would write to the same volumes.
        if (isUnavailableInSource(error) || isCopysetError(error, 'disk.full')) throw error;
        this.#avoid(node);
        if (isLast || untried().length === 0) throw error;
      }
    }
  }

  /** The last node has no time limit, and waits for the link to return. The others leave the task to the next. */
  async #carry(node: NodeLoad, task: Task, { isLast, signal }: CallOptions & { readonly isLast: boolean }) {
    const { clock, carry } = this.#options;
    using abort = new LinkedAbort(signal);
    const running: RunningTask = { node, bytes: bytesOf(task.blocks), beganMs: clock.monotonicMs(), abort };
    node.bytes += running.bytes;
    if (!isLast) this.#limitable.add(running);
    for (const finished of isLast ? [] : this.#finished.values()) this.#limit(running, finished);
    try {
      const report = await carry(node.name, { ...task, isPatient: isLast }, { signal: abort.signal });
      node.windowBytes = report.windowBytes;
      this.#wantsDifferences = report.wantsDifferences;
      if (report.plainBytes > 0)
        this.#noteFinished({ node, tookMs: clock.monotonicMs() - running.beganMs, bytes: report.plainBytes });
      if (report.plainBytes + report.rebuiltBytes > 0) Object.assign(node, trusted);
      return report;
    } finally {
      node.bytes -= running.bytes;
      this.#limitable.delete(running);
      removeLimit(running);
    }
  }

  /**
   * Gives a task a time limit from one that another node has finished, or extends its limit. A fixed limit could not
   * tell a slow node from a slow link.
   */
  #limit(task: RunningTask, { node, tookMs, bytes }: FinishedTask): void {
    const { clock } = this.#options;
    const limitMs = overdue.afterMs + overdue.factor * tookMs * Math.max(1, task.bytes / bytes);
    if (task.node === node || limitMs <= (task.limit?.ms ?? 0)) return;
    const giveUp = () => {
      // The link may have become slow, so nothing else is overdue until another task shows its speed.
      this.#finished.clear();
      for (const each of this.#limitable) removeLimit(each);
      task.abort.abort(new CopysetError('timeout', `node ${task.node.name} is too slow`));
    };
    removeLimit(task);
    task.limit = { ms: limitMs, stop: clock.timer(Math.max(0, task.beganMs + limitMs - clock.monotonicMs()), giveUp) };
  }

  #noteFinished(finished: FinishedTask): void {
    this.#finished.set(finished.node, finished);
    for (const task of this.#limitable) this.#limit(task, finished);
  }

  #avoid(node: NodeLoad): void {
    const nowMs = this.#options.clock.monotonicMs();
    if (node.avoidUntilMs > nowMs) return;
    node.avoidUntilMs = nowMs + node.nextAvoidMs;
    node.nextAvoidMs = Math.min(avoidMs.max, 2 * node.nextAvoidMs);
  }

  #leastBusy(nodes: readonly NodeLoad[]): NodeLoad {
    const node = nodes.reduce((best, each) =>
      (each.bytes - best.bytes || each.chosenAs - best.chosenAs) < 0 ? each : best,
    );
    node.chosenAs = ++this.#choices;
    return node;
  }

  #usable(nodes = this.#live()): NodeLoad[] {
    const nowMs = this.#options.clock.monotonicMs();
    const working = nodes.filter(({ avoidUntilMs }) => avoidUntilMs <= nowMs);
    return working.length > 0 ? working : nodes;
  }

  /** The list always has this node. A store on one machine has no name for it. */
  #live(): NodeLoad[] {
    const { name: self = '', nodes = [] } = this.#options.cluster ?? {};
    const names = new Set([self, ...nodes.filter(({ isLive }) => isLive).map(({ name }) => name)]);
    const idle = { bytes: 0, chosenAs: 0, ...trusted };
    return Array.from(names, (name) => this.#loads.getOrInsertComputed(name, () => ({ name, ...idle })));
  }
}

function removeLimit(task: RunningTask): void {
  task.limit?.stop();
  task.limit = undefined;
}

function bytesOf(blocks: readonly { readonly bytes: number }[]): number {
  return blocks.reduce((sum, { bytes }) => sum + bytes, 0);
}
