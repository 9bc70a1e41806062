/**
 * The parent process of `copyset dev --nodes`. It serves the catalog, runs the nodes as its children, and starts a node
 * again some seconds after it has ended, as a service manager would. The pause gives the user time to watch the site
 * work without that node.
 */

import { anySignal, throwIfAborted } from '../../../base/async/abort.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import { throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { connectAdmin } from '../../../clients/admin/client.ts';
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import { countDevNodes } from '../../../contracts/admin/dev-site.ts';
import type { ServerOptions } from '../../../server/running-server.ts';
import { openDevSite } from '../../../store/startup/dev-directory.ts';
import { refuseOtherFileOwner } from '../../../store/startup/directory/file-owner.ts';
import { createSharedMasterKey } from '../../../store/startup/master-key-file.ts';
import { stopSignal } from '../../common/catch-interrupts.ts';
import { onSameAddresses } from '../serving.ts';
import type { ReadyNode } from './messages.ts';
import { type NodeOptions, optionsOfNodes } from './node-options.ts';
import { type NodeProcess, startNodeProcess } from './node-process.ts';

export type RunningNode = ReadyNode & { readonly name: string; readonly pid: number };

export type SiteRun = {
  readonly nodeCount: number;
  readonly restartAfterMs: number;
  /** Called once, when all nodes serve clients and their volumes are in the layouts. */
  readonly onReady: (nodes: readonly RunningNode[]) => void;
  /** Called when a node has ended or could not be started again. `reason` continues a sentence after its name. */
  readonly onDown: (node: RunningNode, reason: string) => void;
  /** Called when a node serves clients again. */
  readonly onUp: (node: RunningNode) => void;
};

/** Resolves when a signal has stopped all nodes. Rejects if one of them fails at its first start. */
export async function runSite(options: ServerOptions, run: SiteRun): Promise<void> {
  const perNode = optionsOfNodes(options, run.nodeCount);
  const stop = new AbortController();
  const stopping = anySignal(stop.signal, stopSignal());
  await refuseOtherFileOwner(options.directory);
  const isNew = countDevNodes(options.directory) === 0;
  await using stack = new AsyncDisposableStack();
  const shared = await openDevSite(stack, { ...options, nodeCount: run.nodeCount });
  await createSharedMasterKey(options);
  const nodes = perNode.map((each) => new SupervisedNode({ ...each, ...shared }, run, stopping));
  process.on('SIGUSR2', () => {
    for (const node of nodes) node.skipPause();
  });
  try {
    const running = await Promise.all(nodes.map((node) => node.ready()));
    await waitUntilSettled(perNode, { isNew, signal: stopping });
    run.onReady(running);
    await Promise.all(nodes.map((node) => node.supervise()));
  } catch (error) {
    if (!stopping.aborted) throw error;
  } finally {
    stop.abort();
    await Promise.all(nodes.map((node) => node.ended));
  }
}

/** A site that has not settled after this time is announced anyway, and `status` says what is wrong with it. */
const maxSettlingMs = 10_000;
const pollMs = 50;

/**
 * Waits until every node reaches the volumes of the others, so that the user can kill any node right away. In a new
 * site, the partitions must also have moved from the first node to all of them.
 */
async function waitUntilSettled(
  nodes: readonly NodeOptions[],
  { isNew, signal }: { readonly isNew: boolean; readonly signal: AbortSignal },
): Promise<void> {
  using limit = deadline(systemClock, maxSettlingMs, 'waiting for the nodes', { signal });
  const isSettled = ({ volumes, isRebalancing }: StoreStatus) =>
    !(isNew && isRebalancing) && volumes.every(({ state, isLost }) => isLost || !['gone', 'suspect'].includes(state));
  try {
    for (const { directory } of nodes)
      while (!isSettled(await connectAdmin(directory).status({}, limit))) await systemClock.sleep(pollMs, limit);
  } catch (error) {
    throwIfBug(error);
    throwIfAborted(signal);
  }
}

class SupervisedNode {
  readonly #options: NodeOptions;
  readonly #run: SiteRun;
  readonly #stopping: AbortSignal;
  #process: NodeProcess;
  #pause = new AbortController();

  constructor(options: NodeOptions, run: SiteRun, stopping: AbortSignal) {
    this.#options = options;
    this.#run = run;
    this.#stopping = stopping;
    this.#process = startNodeProcess(options.nodeName, options, stopping);
  }

  get ended(): Promise<string> {
    return this.#process.ended;
  }

  async ready(): Promise<RunningNode> {
    return { ...(await this.#process.ready), name: this.#options.nodeName, pid: this.#process.pid };
  }

  /** Starts the node on the same addresses whenever it has ended, until the site stops. */
  async supervise(): Promise<void> {
    const { restartAfterMs, onDown, onUp } = this.#run;
    let node = await this.ready();
    const options = { ...this.#options, ...onSameAddresses(node) };
    let failure: string | undefined;
    for (;;) {
      const how = await this.ended;
      if (this.#stopping.aborted) return;
      this.#pause = new AbortController();
      onDown(node, failure ?? how);
      const signal = anySignal(this.#stopping, this.#pause.signal);
      await systemClock.sleep(restartAfterMs, { signal }).catch(throwIfBug);
      if (this.#stopping.aborted) return;
      this.#process = startNodeProcess(options.nodeName, options, this.#stopping);
      try {
        node = await this.ready();
        failure = undefined;
        onUp(node);
      } catch (error) {
        failure = `could not start: ${toCopysetError(error).message}`;
      }
    }
  }

  /** If the node waits for its restart, it starts now. */
  skipPause(): void {
    this.#pause.abort();
  }
}
