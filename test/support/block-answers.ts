/** Helpers for tests that stand at one end of the call `blocks`. */
import { concatBytes } from '../../src/base/bytes.ts';
import { systemClock } from '../../src/base/clock.ts';
import { GiB } from '../../src/base/units.ts';
import { Downloader } from '../../src/features/sites/blocks/download.ts';
import { WindowMemory } from '../../src/features/sites/blocks/window.ts';
import type { BlockCall, BlockMethod, Peer, Peers } from '../../src/features/sites/peers.ts';

/** Calls the method as a transport would, and returns a copy of its answer. */
export async function answerOf(method: BlockMethod, peer: Peer, request: Uint8Array, call: Partial<BlockCall> = {}) {
  using sent = new DisposableStack();
  const afterResponse = (release: () => void) => sent.defer(release);
  const defaults = { limitBytesPerSecond: undefined, reserve: async () => undefined, afterResponse };
  return concatBytes(...(await method.answer(peer, request, { ...defaults, ...call })));
}

type Options = Partial<ConstructorParameters<typeof Downloader>[0]>;

/** Returns a downloader whose requests go to `peers`. Without `limitOf`, it has no bandwidth limit. */
export function downloaderOver(peers: Pick<Peers, 'callForBlocks'> & Partial<Peers>, options: Options = {}) {
  return new Downloader({
    peers: { limitOf: () => undefined, ...peers },
    site: 'a',
    clock: systemClock,
    memory: new WindowMemory(GiB),
    differences: 'auto',
    onBytes: () => undefined,
    ...options,
  });
}

/** Downloads a block, and returns a copy of its bytes. */
export async function contentOf(downloader: Downloader, ...request: Parameters<Downloader['download']>) {
  using arrived = await downloader.download(...request);
  return Buffer.from(arrived.content);
}
