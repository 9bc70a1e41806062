/** The edge's connection to its upstream. It knows whether that is up, so that requests can fail without waiting. */
import { type CallOptions, LinkedAbort, raceAbort, throwIfAborted } from '../../base/async/abort.ts';
import { compareBytes, utf8 } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { memoize } from '../../base/collections/memoize.ts';
import { CopysetError } from '../../base/errors.ts';
import { sha256 } from '../../base/hash/hash.ts';
import type { Log } from '../../base/observe/log.ts';
import { connectToPeers, type PeerClient, type PeerClientOptions } from '../sites/group/wire/connect.ts';
import type { Peers } from '../sites/peers.ts';
import { edgeMethodPrefix, type SyncAnswer } from './site/messages.ts';
import { type EdgeToken, linkKeyOf } from './site/token.ts';

export const upstreamName = 'upstream';

/** A link that has delivered blocks within this time is up, even if it is so full that a call has timed out. */
const recentMs = 2_000;

export type UpstreamOptions = Pick<PeerClientOptions, 'blockThreads' | 'blockMemory'> & {
  readonly token: EdgeToken;
  /** These addresses replace the ones that the upstream names. */
  readonly addresses?: readonly string[] | undefined;
  /** The members of a fleet spread over the nodes of the upstream by their names. */
  readonly member?: { readonly name: string } | undefined;
  readonly clock: Clock;
  readonly log: Log;
};

export class Upstream {
  receivedBytes = 0;
  /** The bytes that differences have kept off the link. */
  savedBytes = 0;
  /** The addresses that the upstream has named last. */
  named: Pick<SyncAnswer, 'addresses' | 'otherSites'> = { addresses: [] };
  /** Why the last attempt to follow the upstream failed. */
  failure: CopysetError | undefined;
  /** Calls the edge's own variants of the methods that sites have. */
  readonly peers: Peers;
  readonly #options: UpstreamOptions;
  readonly #client: PeerClient;
  /** This controller is aborted while the upstream is down. */
  #up = new AbortController();
  #hasAnswered = false;
  #receivedAtMs = Number.NEGATIVE_INFINITY;
  /** Chooses this member's node by rendezvous hashing, so that a node that comes or goes moves few other members. */
  readonly #favoriteAmong = memoize(({ addresses: named }: Upstream['named']) => {
    const { member, addresses: given } = this.#options;
    if (member === undefined) return { favorite: undefined };
    const current = this.addresses.filter((each) => given !== undefined || named.length === 0 || named.includes(each));
    const scored = current.map((address) => ({ address, score: sha256(utf8(`${member.name} ${address}`)) }));
    return { favorite: scored.sort((left, right) => compareBytes(left.score, right.score))[0]?.address };
  });

  constructor(options: UpstreamOptions) {
    this.#options = options;
    const key = linkKeyOf(options.token);
    const findRoute = () => ({
      ...key,
      addresses: this.#allAddresses,
      fallbacks: this.named.otherSites,
      ...this.#favoriteAmong(this.named),
    });
    this.#client = connectToPeers({ ...options, limitOf: () => undefined, findRoute });
    const prefixed = (method: string) => (method.startsWith(edgeMethodPrefix) ? method : edgeMethodPrefix + method);
    this.peers = {
      call: (site, method, ...rest) => this.#client.call(site, prefixed(method), ...rest),
      callForBlocks: (site, method, ...rest) => this.#client.callForBlocks(site, prefixed(method), ...rest),
      limitOf: (site) => this.#client.limitOf(site),
    };
  }

  /** The addresses of the site that has answered last. */
  get addresses(): readonly string[] {
    return this.#allAddresses.filter((address) => this.named.otherSites?.includes(address) !== true);
  }

  /** The addresses of the token stay, because the upstream's other nodes may be unreachable from here. */
  get #allAddresses(): readonly string[] {
    return this.#options.addresses ?? [...new Set([...this.named.addresses, ...this.#options.token.addresses])];
  }

  noteBytes(bytes: number): void {
    this.receivedBytes += bytes;
    this.#receivedAtMs = this.#options.clock.monotonicMs();
  }

  noteAnswer(): void {
    if (this.failure !== undefined) this.#options.log.info('The upstream answers again.');
    this.failure = undefined;
    this.#hasAnswered = true;
    if (this.#up.signal.aborted) this.#up = new AbortController();
  }

  /** An upstream that has not answered yet is not reported as connected. Requests still wait for the first call. */
  noteStartEnded(): void {
    if (!this.#hasAnswered) this.failure ??= new CopysetError('site.unreachable', 'The upstream has not answered yet');
  }

  noteFailure(failure: CopysetError): void {
    this.failure = failure;
    if (this.#options.clock.monotonicMs() - this.#receivedAtMs < recentMs) return;
    const message = 'The edge needs its upstream for this request, and cannot reach it; try again';
    this.#up.abort(new CopysetError('site.unreachable', message, { details: { what: 'edge' } }));
  }

  get isDown(): boolean {
    return this.#up.signal.aborted;
  }

  throwIfDown(): void {
    throwIfAborted(this.#up.signal);
  }

  /** Waits for the work, but rejects with `site.unreachable` as soon as the upstream is known to be down. */
  async whileUp<T>(work: (options: CallOptions) => Promise<T>, { signal }: CallOptions): Promise<T> {
    this.throwIfDown();
    using down = new LinkedAbort(this.#up.signal);
    return await raceAbort(work({ signal }), down.signal);
  }

  close(): Promise<void> {
    return this.#client.close();
  }
}
