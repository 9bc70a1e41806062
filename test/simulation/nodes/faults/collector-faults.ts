/**
 * Races between one write and the garbage collectors. Each needs several delays at the right moments, which independent
 * faults seldom produce. Each race has a block of its own, so that no other object keeps the block alive. The ledger of
 * copies decides whether the race did harm.
 */

import { pick } from '../../../../src/base/random.ts';
import { nameBlock } from '../../../../src/contracts/storage/block-name.ts';
import { allTrash } from '../../../../src/store/catalog/records/trash.ts';
import { readTrash } from '../../../../src/store/catalog/trash.ts';
import { bodyOf } from '../../../support/bodies.ts';
import type { Message } from '../network.ts';
import type { Request } from '../site/machine.ts';
import { blockBytes } from '../site/node.ts';
import { succeeds } from '../workload/settings.ts';
import type { Faults, Target } from './fault.ts';

const bucket = 'pairs';
const patienceMs = 15_000;
/** In this time, the collectors usually put a block into the trash and delete it. */
const collectionMs = 3_000;
/** In this time, a collector usually begins its next pass. */
const nextPassMs = 1_000;

/** An object with one new block. All its requests go to the machine of the fault, and any of them may fail. */
class Victim {
  readonly #target: Target;
  readonly #bytes: Uint8Array;
  readonly #name: string;

  constructor(target: Target) {
    this.#target = target;
    this.#bytes = target.world.random.bytes(blockBytes);
    this.#name = nameBlock([this.#bytes]);
  }

  /** `bodyMs`: how long the client takes to end the body after it has sent the block. */
  put({ timeoutMs = patienceMs, bodyMs = 0 } = {}): Promise<boolean> {
    const whole = bodyOf(this.#bytes);
    return this.#send(({ store, process }, call) => {
      const body = { ...whole, seal: () => process.sleep(bodyMs).then(() => whole.seal()) };
      return store.put(bucket, this.#key, { body, headers: { metadata: {} } }, call);
    }, timeoutMs);
  }

  delete(): Promise<boolean> {
    return this.#send(({ store }, call) => store.delete(bucket, this.#key, call), patienceMs);
  }

  /** Resolves when the block is in the trash, or after a few seconds. */
  async untilInTrash(): Promise<void> {
    const { world, site } = this.#target;
    for (const endMs = world.nowMs + collectionMs; world.nowMs < endMs; await world.clock.sleep(10)) {
      const trash = await readTrash(site.catalog.kv, { from: allTrash.from, limit: 100 });
      if (trash.some(({ block }) => block.name === this.#name)) return;
    }
  }

  get #key(): string {
    return `victim ${this.#name}`;
  }

  #send(request: Request<unknown>, timeoutMs: number): Promise<boolean> {
    const { world, machine } = this.#target;
    const sent = succeeds(machine.request(request, timeoutMs));
    world.watch(sent);
    return sent;
  }
}

type Hold = Disposable & { readonly stopCatching: () => void };

/** Holds messages back until the result is disposed. */
function hold({ world }: Target, isHeld: (message: Message) => boolean, breaksAfterMs?: number): Hold {
  const { promise: heldUntil, resolve: release } = Promise.withResolvers<void>();
  const rule = world.network.apply((message) => (isHeld(message) ? { heldUntil, breaksAfterMs } : undefined));
  const stopCatching = () => rule[Symbol.dispose]();
  return {
    stopCatching,
    [Symbol.dispose]: () => {
      stopCatching();
      release();
    },
  };
}

/** Stops the collectors at one step when the block is in the trash. After `meanwhile`, the block is written again. */
async function rewriteDuring(target: Target, isHeld: (message: Message) => boolean, meanwhile?: () => Promise<void>) {
  const victim = new Victim(target);
  await victim.put();
  await victim.delete();
  await victim.untilInTrash();
  using _ = hold(target, isHeld);
  await target.world.clock.sleep(nextPassMs);
  await meanwhile?.();
  await victim.put({ timeoutMs: 1_000 });
}

function isRequestOf(kind: string): (message: Message) => boolean {
  return (message) => message.kind === kind && !message.isReply;
}

/** Matches the page of the trash that a collector reads after it has taken its tokens. */
function pageAfterTokens(): (message: Message) => boolean {
  const withTokens = new Set<string>();
  return ({ caller, kind, isReply }) => {
    if (kind === 'volume.deleteToken') withTokens.add(caller);
    return kind === 'range trash' && isReply && withTokens.delete(caller);
  };
}

export const collectorFaults: Faults = {
  'write that outlasts collections': async (target) => {
    await new Victim(target).put({ bodyMs: collectionMs });
  },
  'commit that arrives after collections': async (target) => {
    const { world, machine } = target;
    using commits = hold(
      target,
      (message) => message.caller === machine.name && isRequestOf('commit object')(message),
      10,
    );
    await new Victim(target).put({ timeoutMs: 1_000 });
    commits.stopCatching();
    await world.clock.sleep(collectionMs);
  },
  'write that continues after an expulsion': async (target) => {
    const { world, machine } = target;
    const written = new Victim(target).put({ bodyMs: 500 });
    await world.clock.sleep(400);
    const { process } = machine;
    if (process?.state !== 'running') return;
    process.pause();
    await world.clock.sleep(5_000 + collectionMs);
    process.resume(world.random);
    await written;
  },
  'write before the tokens of a purge': (target) => rewriteDuring(target, isRequestOf('volume.deleteToken')),
  'write before the deletes of a purge': (target) => rewriteDuring(target, isRequestOf('volume.delete')),
  'restart and write during a purge': (target) => {
    const { world, site, machine } = target;
    const others = site.machines.filter((other) => other !== machine);
    return rewriteDuring(target, pageAfterTokens(), async () => {
      pick(world.random, others).restart();
      await world.clock.sleep(2_500);
    });
  },
  /** The first write gives up while the replies to its puts are on their way. The second one needs the same block. */
  'write while an abandoned put is open': async (target) => {
    const { world, machine } = target;
    const victim = new Victim(target);
    using replies = hold(
      target,
      ({ caller, kind, isReply }) => caller === machine.name && kind === 'volume.put' && isReply,
    );
    await victim.put({ timeoutMs: 50 });
    replies.stopCatching();
    await victim.untilInTrash();
    await world.clock.sleep(nextPassMs);
    void victim.put();
    await world.clock.sleep(100);
  },
};
