/**
 * Answers the block connections of sites and edges; see block-protocol.ts. All that a caller uses is counted for the
 * identity whose key it has proven.
 */
import type { Socket } from 'node:net';
import { noPermit, type Permit, Semaphore } from '../../../../base/async/semaphore.ts';
import { Steps } from '../../../../base/async/steps.ts';
import { equalBytes, totalBytes, utf8 } from '../../../../base/bytes.ts';
import type { Clock } from '../../../../base/clock.ts';
import { CopysetError, toCopysetError } from '../../../../base/errors.ts';
import type { PendingConnection } from '../../../../base/net/pending-connections.ts';
import type { Log } from '../../../../base/observe/log.ts';
import { runForTeam } from '../../../../base/teams/current-team.ts';
import { MiB } from '../../../../base/units.ts';
import { BlockConnection } from '../../../../store/rpc/blocks/block-connection.ts';
import { BlockThreads } from '../../../../store/rpc/blocks/block-threads.ts';
import type { SmallFrame } from '../../../../store/rpc/frames.ts';
import { encodeFrame, type Frame, frameKinds, violation } from '../../../../store/rpc/frames.ts';
import { type BlockMethod, maxEdgeRequestBytes } from '../../peers.ts';
import {
  type Auditing,
  auditRefusal,
  type Caller,
  findMethod,
  isGuest,
  keyNoLongerAccepted,
  refuseIfUnfit,
} from './answer.ts';
import { blockSecretOf, decodeBlockCall, maxUnansweredFrames } from './block-protocol.ts';
import { BlockShare } from './block-share.ts';
import type { Proof } from './gate.ts';
import { encodeError, maxUnreadMs, stallMs } from './protocol.ts';

export type BlockCallersOptions = {
  readonly blockMethods?: readonly BlockMethod[] | undefined;
  /** The threads for block connections. Without them, these are in the main thread. */
  readonly blockThreads?: BlockThreads | undefined;
  /** The memory that the answers to sites can borrow; see block-share.ts. Those to edges can borrow half as much. */
  readonly blockAnswerBytes?: number | undefined;
  readonly log: Log;
  readonly auditing?: Auditing | undefined;
  readonly clock: Clock;
  /**
   * Finds the key and the caller that belong to an identity. It is asked again for every request and during every
   * answer, so that a removed site loses its open connections. An answer to a guest is completed.
   */
  readonly findCaller: (identity: string) => Caller | undefined;
  /** Why peers must call another node of this site; undefined if they may call this one. */
  readonly whyUnfit?: (() => string | undefined) | undefined;
  /** This site's limit for the answers of block methods to a site, in bytes per second. */
  readonly limitOf: (site: string) => number | undefined;
};

/** One machine opens at most 48 connections to a site. Dead ones end after `stallMs`, so the newest is refused. */
export const maxBlockConnections = { site: 4096, edge: 256, perMachine: 64 } as const;
const checkEveryMs = 1000;
/** An answer to a fleet that has not been sent within this time counts as unread. */
const unreadAfterMs = 5000;

/** An account lasts until its connections and calls have ended, so a caller gains nothing by connecting again. */
type Account = { readonly share: BlockShare; connections: number; calls: number };

type Line = {
  readonly connection: BlockConnection;
  readonly proof: Proof;
  readonly source: string;
  readonly team: string;
  readonly account: Account;
  readonly calls: Set<AbortController>;
};

/** What a call holds until its answer has been sent. */
class Held {
  readonly #releases = new DisposableStack();
  #memory: Permit = noPermit;
  #reserving: Promise<void> = Promise.resolve();
  reservedBytes = 0;

  /** A method that has failed may have left work behind, so this also works after `release`. */
  defer(release: () => void): void {
    if (this.#releases.disposed) release();
    else this.#releases.defer(release);
  }

  /** Calls that held memory while they waited for more could wait for each other, so each waits for its whole sum. */
  reserve(bytes: number, acquire: (bytes: number) => Promise<Permit>): Promise<void> {
    this.#reserving = this.#reserving.then(async () => {
      this.#memory.release();
      this.reservedBytes += bytes;
      this.replaceMemory(await acquire(this.reservedBytes));
    });
    return this.#reserving;
  }

  replaceMemory(permit: Permit): void {
    this.#memory.release();
    this.#memory = permit;
    this.defer(permit.release);
  }

  release(): void {
    this.#releases.dispose();
  }
}

export class BlockCallers {
  readonly #options: BlockCallersOptions;
  readonly #methods: ReadonlyMap<string, BlockMethod>;
  readonly #threads: BlockThreads;
  readonly #pools: { readonly site: Semaphore; readonly edge: Semaphore };
  readonly #accounts = new Map<string, Account>();
  readonly #lines = new Set<Line>();
  readonly #running = new Set<Promise<void>>();
  #stopChecks: (() => void) | undefined;

  constructor(options: BlockCallersOptions) {
    const { blockMethods = [], blockAnswerBytes = 128 * MiB } = options;
    this.#options = options;
    this.#methods = new Map(blockMethods.map((method) => [method.name, method]));
    this.#threads = options.blockThreads ?? new BlockThreads(options.clock);
    this.#pools = {
      site: new Semaphore('memory for the blocks of sites', blockAnswerBytes, 0),
      edge: new Semaphore('memory for the blocks of edges', blockAnswerBytes / 2, 0),
    };
  }

  /** The socket keeps the limits of a pending connection until a data thread reports that the caller has the key. */
  attach(socket: Socket, identity: string | undefined, pending: PendingConnection): void {
    const { clock, findCaller } = this.#options;
    const caller = identity === undefined ? undefined : findCaller(identity);
    // The caller waits for TLS, and understands anything else as a refusal.
    if (identity === undefined || caller === undefined || isGuest(caller))
      return void socket.write(Buffer.concat(encodeFrame({ kind: frameKinds.error })), () => socket.destroy());
    const proof = { identity, key: caller.key };
    const source = socket.remoteAddress ?? 'unknown';
    let line: Line | undefined;
    const onOpen = () => {
      pending.admit();
      line = this.#add({ connection, proof, source }, caller);
    };
    const connection: BlockConnection = new BlockConnection({
      clock,
      threads: this.#threads,
      silenceMs: stallMs,
      betweenSites: { maxUnansweredFrames, onOpen, onSmallFrame: (frame) => this.#onCall(line as Line, frame) },
      onFrame: () => {
        throw violation('a request is too large');
      },
      onClose: (reason) => (line === undefined ? unproven.onClose(reason) : this.#remove(line)),
    });
    const unproven: Parameters<PendingConnection['becomes']>[0] = {
      onClose: () => undefined,
      close: (why) => connection.close(why),
    };
    pending.becomes(unproven, { hasSecret: false });
    connection.open({ socket }, blockSecretOf(proof));
  }

  /** Closes all connections, and resolves when their methods have ended. */
  async close(): Promise<void> {
    for (const { connection } of this.#lines) connection.close(new CopysetError('closed', 'The server is stopping'));
    await Promise.all(this.#running);
  }

  #add(accepted: Pick<Line, 'connection' | 'proof' | 'source'>, caller: Caller): Line {
    const { clock, limitOf } = this.#options;
    const { peer, team = `site:${peer.name}`, machines = 0 } = caller;
    const kind = caller.isEdge ? 'edge' : 'site';
    const account = this.#accounts.getOrInsertComputed(accepted.proof.identity, () => ({
      share: new BlockShare(this.#pools[kind], clock, () => limitOf(peer.name)),
      connections: 0,
      calls: 0,
    }));
    const line = { ...accepted, team, account, calls: new Set<AbortController>() };
    account.connections += 1;
    if (this.#lines.add(line).size === 1) this.#checkRegularly();
    if (account.connections <= maxBlockConnections[kind] + maxBlockConnections.perMachine * machines) return line;
    line.connection.close(new CopysetError('busy', 'The caller has too many connections'));
    this.#remove(line);
    return line;
  }

  #remove(line: Line): void {
    this.#lines.delete(line);
    if (this.#lines.size === 0) this.#stopChecks?.();
    line.account.connections -= 1;
    for (const call of line.calls) call.abort(new CopysetError('request.aborted', 'The calling site has gone'));
    this.#forgetIfUnused(line);
  }

  #forgetIfUnused({ account, proof }: Line): void {
    if (account.connections === 0 && account.calls === 0) this.#accounts.delete(proof.identity);
  }

  /** A caller that was removed also loses the connections that are idle, and the answers that are on their way. */
  #checkRegularly(): void {
    this.#stopChecks = this.#options.clock.timer(checkEveryMs, () => {
      this.#checkRegularly();
      for (const [identity, lines] of Map.groupBy(this.#lines, ({ proof }) => proof.identity)) {
        const caller = this.#options.findCaller(identity);
        for (const { connection, proof } of lines) if (!accepts(caller, proof)) connection.close(keyNoLongerAccepted());
      }
    });
  }

  #onCall(line: Line, frame: SmallFrame): void {
    if (frame.kind !== frameKinds.call) throw violation(`a frame of kind ${frame.kind} instead of a call`);
    const held = new Held();
    // A caller with too many calls loses the connection, so that it cannot keep this thread busy with refusals.
    held.defer(line.account.share.enter(frame.body, this.#options.findCaller(line.proof.identity)?.machines));
    // Writes and failovers wait for the other calls of a site, so its blocks have a team of their own.
    const running = runForTeam(line.team, () => this.#answer(line, frame, held));
    this.#running.add(running);
    void running.then(() => this.#running.delete(running));
  }

  /** Never rejects, but sends any error to the caller. */
  async #answer(line: Line, frame: SmallFrame, held: Held): Promise<void> {
    const { log, auditing, findCaller } = this.#options;
    const { id } = frame;
    const gone = new AbortController();
    line.calls.add(gone);
    line.account.calls += 1;
    held.defer(() => {
      line.calls.delete(gone);
      line.account.calls -= 1;
      this.#forgetIfUnused(line);
    });
    try {
      this.#send(line, { kind: frameKinds.response, id, body: await this.#run(line, frame, held, gone.signal) }, held);
    } catch (thrown) {
      const error = toCopysetError(thrown);
      const { method } = decodeBlockCall(frame.fields);
      auditRefusal(auditing, error, { caller: findCaller(line.proof.identity), method, source: line.source });
      if (error.kind === 'bug' && !gone.signal.aborted) log.error('Cannot answer another site', { method, error });
      this.#send(line, { kind: frameKinds.error, id, body: [utf8(encodeError(error))] }, held);
    }
  }

  async #run({ proof, account }: Line, { fields, body }: SmallFrame, held: Held, signal: AbortSignal) {
    const { clock, whyUnfit, limitOf } = this.#options;
    const { share } = account;
    const { method, isSmall } = decodeBlockCall(fields);
    // An edge can make thousands of calls at once, so even their first steps are scheduled fairly.
    const steps = new Steps(clock);
    if (steps.isPauseDue()) await steps.pause({ signal });
    const caller = this.#check(proof);
    refuseIfUnfit(whyUnfit?.());
    if (body.byteLength > maxEdgeRequestBytes)
      throw new CopysetError('request.too_large', `A request for blocks has at most ${maxEdgeRequestBytes} bytes`);
    using running = await share.run({ signal, isSmall });
    const answer = await findMethod(method, caller, this.#methods).answer(caller.peer, body, {
      signal,
      limitBytesPerSecond: limitOf(caller.peer.name),
      reserve: (bytes) => held.reserve(bytes, (sum) => share.reserve(sum, { signal, isSmall })),
      afterResponse: (release) => held.defer(release),
    });
    running.release();
    await share.pay(totalBytes(answer), { signal, isSmall });
    this.#check(proof);
    return answer;
  }

  #check(proof: Proof): Caller {
    const caller = this.#options.findCaller(proof.identity);
    if (caller !== undefined && accepts(caller, proof)) return caller;
    throw keyNoLongerAccepted();
  }

  #send({ connection, account, proof }: Line, frame: Frame, held: Held): void {
    const { clock, findCaller } = this.#options;
    const drop = () => connection.close(new CopysetError('timeout', 'The caller does not read its answers'));
    let stopTimer = clock.timer(unreadAfterMs, () => {
      stopTimer = clock.timer(maxUnreadMs - unreadAfterMs, drop);
      const isFleet = (findCaller(proof.identity)?.machines ?? 0) > 0;
      const unread = isFleet ? account.share.tryReserveUnread(held.reservedBytes) : undefined;
      if (unread !== undefined) held.replaceMemory(unread);
    });
    held.defer(() => stopTimer());
    connection.send(frame, () => held.release());
  }
}

function accepts(caller: Caller | undefined, { key }: Proof): boolean {
  return caller !== undefined && !isGuest(caller) && equalBytes(caller.key, key);
}
