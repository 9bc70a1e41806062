/** A member of the fleet as this one sees it: the connection to it, and whether it is being skipped. */
import { throwIfAborted } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { type CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import type { Log } from '../../../base/observe/log.ts';
import { currentTeam } from '../../../base/teams/current-team.ts';
import type { MemberState } from '../../../contracts/admin/edge-service.ts';
import { nameBlock } from '../../../contracts/storage/block-name.ts';
import { seedOf } from '../../../contracts/storage/rendezvous.ts';
import type { RpcCallOptions, RpcConnection } from '../../../store/rpc/rpc.ts';
import type { ListedMember } from '../site/messages.ts';
import { type LoadRequest, loadCall, maxTeamLength, type ReadRequest, readCall } from './messages.ts';
import type { Pace } from './pace.ts';
import type { Patience, WaitOptions } from './patience.ts';

export type MemberOptions = {
  readonly connect: (member: Pick<ListedMember, 'name' | 'address'>) => RpcConnection;
  readonly patience: Patience;
  readonly paces: Readonly<Record<'read' | 'miss' | 'load', Pace>>;
  readonly onBytes: (bytes: number) => void;
  readonly clock: Clock;
  readonly log: Log;
};

/** Another member is not trusted, so every call limits the memory that its answer may take. */
type AskOptions = WaitOptions &
  Pick<RpcCallOptions, 'chunksFrom' | 'computesName'> & { readonly maxResponseBytes: number };

/** With `isLastResort`, the site is down, so a member that is being skipped is better than none. */
export type ReadOptions = AskOptions & { readonly isLastResort?: boolean };

type Fault = Exclude<MemberState, 'up' | 'silent'>;

const maxSkipMs = 10 * 60_000;
/** Each further failure doubles these times. A slow member begins with more, because each try stalls a reader. */
const firstSkipMs = { unreachable: 5_000, failing: 5_000, slow: 60_000, 'wrong-bytes': maxSkipMs } as const;
/** A fault is reported for this long after its skip, unless the member turns out to work. */
const reportForMs = 60_000;
const busyPauseMs = 250;
const idleMs = 60_000;
const probeRequest = readCall.request.encode({ name: nameBlock([]), from: 0, to: 0 });

export class Member {
  readonly name: string;
  readonly address: string;
  readonly seed: number;
  /** The last probe has failed. That is reported, but makes no reader skip the member. */
  hasMissedProbe = false;
  readonly #options: MemberOptions;
  #isSilent = false;
  #skip: { readonly fault: Fault; readonly forMs: number; readonly untilMs: number } | undefined;
  #connection: RpcConnection | undefined;
  #calls = 0;
  #stopIdleTimer: (() => void) | undefined;
  #isClosed = false;

  constructor({ name, address }: ListedMember, options: MemberOptions) {
    this.name = name;
    this.address = address;
    this.seed = seedOf(name);
    this.#options = options;
  }

  get state(): MemberState {
    return this.#isSilent ? 'silent' : (this.#faultWithin(reportForMs) ?? (this.hasMissedProbe ? 'unreachable' : 'up'));
  }

  get mayLoad(): boolean {
    return this.mayRead && this.#faultWithin(0) === undefined;
  }

  /** A member that cannot store new blocks may still have old ones. */
  get mayRead(): boolean {
    const fault = this.#faultWithin(0);
    return !this.#isClosed && !this.#isSilent && (fault === undefined || fault === 'failing');
  }

  /** A member that the site hears again is tried at once. */
  noteListed({ isSilent }: ListedMember): void {
    if (this.#isSilent && !isSilent) this.#forgive('unreachable');
    this.#isSilent = isSilent;
  }

  /** Calls that fail together count as one failure. */
  skip(fault: Fault, error?: CopysetError): void {
    const { clock, log } = this.#options;
    const current = this.#faultWithin(0);
    const isWorse = current !== fault && (current === 'failing' || fault === 'wrong-bytes');
    if (this.#isClosed || (current !== undefined && !isWorse)) return;
    const previousMs = this.#faultWithin(maxSkipMs) === undefined ? 0 : (this.#skip?.forMs ?? 0);
    const forMs = Math.min(maxSkipMs, Math.max(firstSkipMs[fault], 2 * previousMs));
    this.#skip = { fault, forMs, untilMs: clock.monotonicMs() + forMs };
    log.warn('Another member is skipped for a while.', { member: this.name, fault, forMs, error });
  }

  /** Resolves with unverified bytes, or with undefined if the member lacks the block, fails or is being skipped. */
  async read(request: ReadRequest, options: ReadOptions): Promise<Uint8Array | undefined> {
    if (options.isLastResort === true ? this.#isClosed : !this.mayRead) return undefined;
    const startedMs = this.#options.clock.monotonicMs();
    try {
      const bytes = await this.#call(readCall.name, readCall.request.encode(request), options);
      this.#options.onBytes(bytes.byteLength);
      if (request.to === undefined && this.#options.paces.read.note(this.name, startedMs)) this.skip('slow');
      return bytes;
    } catch (error) {
      // A long answer proves no fault, because the expected size may come from a third member's `load`.
      if (!isCopysetError(error, 'block.missing', 'request.too_large')) this.#noteFailure(error, options);
      else if (this.#options.paces.miss.note(this.name, startedMs)) this.skip('slow');
      return undefined;
    }
  }

  /** Resolves with whether the member says that it has cached the block. */
  async load(request: LoadRequest, options: WaitOptions): Promise<boolean> {
    if (!this.mayLoad) return false;
    const startedMs = this.#options.clock.monotonicMs();
    try {
      const call = () =>
        this.#call(loadCall.name, loadCall.request.encode({ ...request, team: teamName() }), {
          ...options,
          maxResponseBytes: 0,
        });
      await this.#options.patience.measure(call, this.name);
      if (this.#options.paces.load.note(this.name, startedMs)) this.skip('slow');
      return true;
    } catch (error) {
      // These errors are the site's. During an outage, the member is needed for the blocks that it has.
      if (!isCopysetError(error, 'site.unreachable', 'block.unavailable')) this.#noteFailure(error, options);
      return false;
    }
  }

  /** Finds out whether the member answers, even while it is being skipped. Rejects only if it is aborted. */
  async probe({ signal }: WaitOptions): Promise<void> {
    try {
      await this.#call(readCall.name, probeRequest, { signal, share: 1 / 2, maxResponseBytes: 0 });
      this.hasMissedProbe = false;
    } catch (error) {
      throwIfAborted(signal);
      throwIfBug(error);
      this.hasMissedProbe = !isCopysetError(error, 'block.missing');
    }
    if (!this.hasMissedProbe) this.#forgive('unreachable');
  }

  close(): void {
    this.#isClosed = true;
    this.#disconnect();
  }

  async #call(operation: string, request: Uint8Array, options: AskOptions): Promise<Uint8Array> {
    const { clock, connect, patience } = this.#options;
    using limit = patience.deadlineFor(this.name, options);
    this.#connection ??= connect(this);
    const connection = this.#connection;
    const { maxResponseBytes, chunksFrom, computesName } = options;
    // The callee shares its calls and its memory among the queues.
    const queue = `${operation} ${teamName()}`;
    const call = {
      signal: limit.signal,
      queue,
      maxResponseBytes,
      chunksFrom,
      computesName,
      isBlockTransfer: operation === readCall.name,
    };
    this.#stopIdleTimer?.();
    this.#calls += 1;
    try {
      for (;;) {
        const response = await connection.call(operation, [request], call).catch(ignoreBusy);
        if (response !== undefined) {
          this.#forgive('unreachable');
          return response;
        }
        await clock.sleep(busyPauseMs, call);
      }
    } finally {
      this.#calls -= 1;
      if (this.#calls === 0 && !this.#isClosed) this.#stopIdleTimer = clock.timer(idleMs, () => this.#disconnect());
    }
  }

  #noteFailure(thrown: unknown, { signal }: WaitOptions): void {
    throwIfAborted(signal);
    throwIfBug(thrown);
    const error = toCopysetError(thrown);
    if (error.code === 'node.unreachable' || error.code === 'closed') this.skip('unreachable', error);
    else this.skip(error.code === 'timeout' ? 'slow' : 'failing', error);
  }

  #forgive(fault: Fault): void {
    if (this.#skip?.fault === fault) this.#skip = undefined;
  }

  /** Returns the fault for which the member is being skipped, or was within this time. */
  #faultWithin(ms: number): Fault | undefined {
    const skip = this.#skip;
    return skip !== undefined && this.#options.clock.monotonicMs() < skip.untilMs + ms ? skip.fault : undefined;
  }

  #disconnect(): void {
    this.#stopIdleTimer?.();
    this.#connection?.close();
    this.#connection = undefined;
  }
}

function teamName(): string {
  return currentTeam().slice(0, maxTeamLength);
}

function ignoreBusy(error: unknown): undefined {
  if (!isCopysetError(error, 'busy')) throw error;
}
