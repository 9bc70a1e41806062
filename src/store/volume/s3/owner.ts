/**
 * Ensures that only one process uses an S3 volume. S3 has no locks, so the owner object serves as a lease. Its holder
 * renews it while the volume is open, and another process can take over once it has expired. With conditional writes,
 * only one process can take the lease. Without them, the loser of a race notices at its next renewal. The lease
 * protects a process's in-memory state of the volume. That includes the delete gate, which works only if one process
 * sees all puts.
 *
 *   absent or expired -> (put, read back) -> held -> (renew ...) -> released
 *                                                \-> lost: another holder was found
 *
 * An owner that was cut off for longer than the lease still holds it if nobody else has taken it. It renews the lease
 * as soon as a request reaches the endpoint again.
 *
 * A short lease allows a quick takeover, but a slow endpoint cannot renew it in time. So each renewal chooses a
 * duration that fits the recent answers, and writes it into the object. A successor waits for the duration it finds.
 */
import { type CallOptions, LinkedAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { type Clock, deadline, settlesWithin } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import type { S3PutOptions } from '../../../clients/s3/client.ts';
import { type Branded, newId, type RunId } from '../../../contracts/storage/ids.ts';
import { decodeLine, encodeLine } from '../identity.ts';
import { ownerName, pathIn, placeText, readSmall, type VolumePlace } from './place.ts';

type HolderId = Branded<string, 'HolderId'>;

type OwnerRecord = {
  readonly holder: HolderId;
  /** A counter that gives every renewal a new ETag. */
  readonly renewal: number;
  readonly renewedAtMs: number;
  /** The duration of the lease, or 0 if the volume has been released. */
  readonly leaseTtlMs: number;
  readonly run?: RunId;
  /** The owner's fencing token, which no later owner reuses. Volumes without packs have no token. */
  readonly token?: number;
};

type OwnerObject = { readonly record: OwnerRecord; readonly etag: string };

/** The owner object as it was read at the monotonic time `atMs`, by a request that took `tookMs`. */
export type PreviousOwner = { readonly seen: OwnerObject | undefined; readonly atMs: number; readonly tookMs: number };

export type OwnerOptions = {
  readonly place: VolumePlace;
  readonly clock: Clock;
  readonly random: Random;
  readonly conditionalPut: boolean;
  readonly unquotedEtags: boolean;
  /** The duration of the lease while the endpoint answers quickly. */
  readonly leaseTtlMs: number;
  /** The id of this server run. A previous owner with the same id must have crashed. */
  readonly run?: RunId | undefined;
  /** Called when the previous owner has ended. If it rejects, the volume is not taken. */
  readonly admit?: ((options: CallOptions) => Promise<void>) | undefined;
  /** Returns the highest token that was ever used, for volumes that need one. Called after the lease was taken. */
  readonly lastToken?: ((call: CallOptions) => Promise<number>) | undefined;
};

const kind = { format: 'copyset-volume-s3-owner', version: 1 };
/**
 * S3 rejects requests whose clock is off by more than this. A lease whose last renewal is older than this by the wall
 * clock has therefore certainly expired.
 */
const maxSkewMs = 15 * 60_000;
const pollsPerLease = 20;
/**
 * The owner stops deleting when this fraction of the lease has passed without a renewal. The rest of the lease lets
 * requests in flight finish. A successor that knows that the owner has crashed waits only for that rest.
 */
const freshFraction = 0.75;
/** Limits the attempts to write the lease, in case an endpoint never returns what was written. */
const maxPuts = 3;
/** A lease lasts for this many answers of the endpoint. It must stay fresh for two renewals and the pause between. */
const answersPerLease = 6;
/** The lease does not grow any further for slower answers, and a renewal that takes longer may be given up. */
const slowestAnswerMs = 5_000;

export class Owner {
  readonly #options: OwnerOptions;
  readonly #holder: HolderId;
  readonly #stop = new AbortController();
  #renewal = 0;
  /** The monotonic time until which no other process can take over, less the time for requests in flight. */
  #freshUntilMs = Number.NEGATIVE_INFINITY;
  /** How long the endpoint takes to answer. It rises at once, and halves with each quick answer. */
  #answerMs = 0;
  /** The monotonic time at which the first renewal with an unknown outcome started. */
  #unconfirmedMs: number | undefined;
  /** How often a renewal found no owner object. */
  #absences = 0;
  #token = 0;
  #etag = '';
  #lost: CopysetError | undefined;
  #renewing: Promise<void> = Promise.resolve();
  /** The latest scheduled renewal. `ended` never rejects. */
  #scheduled: { readonly limit: LinkedAbort; readonly ended: Promise<unknown>; readonly startedMs: number } | undefined;
  /** The running renewal of a lease that is no longer fresh. */
  #catchingUp: Promise<void> | undefined;

  private constructor(options: OwnerOptions) {
    this.#options = options;
    this.#holder = newId(options.random);
  }

  /**
   * Takes ownership. A previous owner is replaced once its lease has gone unrenewed for one lease period, or sooner if
   * it has certainly crashed. Rejects with `volume.locked` if the previous owner is alive.
   */
  static async take(options: OwnerOptions, previous: PreviousOwner, call: CallOptions = {}): Promise<Owner> {
    const owner = new Owner(options);
    owner.#recordAnswer(previous.tookMs);
    await owner.#take(previous, call);
    if (options.lastToken !== undefined) await owner.#reserveToken(await options.lastToken(call), call);
    owner.#renewing = owner.#renewForEver();
    return owner;
  }

  /**
   * This owner's fencing token. It is higher than that of every previous owner, even one that resumes after a pause.
   */
  get token(): number {
    return this.#token;
  }

  /** The `volume.locked` error once another process has taken over, and undefined until then. */
  get lost(): CopysetError | undefined {
    return this.#lost;
  }

  /**
   * Throws `volume.locked` if another process may own the volume by now, because this process was paused or cut off. An
   * S3 endpoint cannot check fencing tokens, so this check runs right before every delete, and before a put is
   * acknowledged.
   */
  assertFresh(): void {
    if (this.#lost !== undefined) throw this.#lost;
    if (!this.#isFresh()) throw this.#notRenewed();
  }

  /**
   * Like `assertFresh`, but first tries to renew a lease that is no longer fresh. Call it after a request has
   * succeeded. If the renewal fails, its error is the `cause`.
   */
  async ensureFresh(): Promise<void> {
    if (this.#lost === undefined && !this.#isFresh()) {
      this.#catchingUp ??= this.#catchUp().finally(() => {
        this.#catchingUp = undefined;
      });
      await this.#catchingUp;
    }
    this.assertFresh();
  }

  /** Releases ownership immediately. Takes no longer than the lease, even if the endpoint hangs. */
  async release(): Promise<void> {
    const { place, clock, conditionalPut } = this.#options;
    this.#stop.abort();
    await this.#renewing;
    await Promise.allSettled([this.#catchingUp]);
    using limit = deadline(clock, this.#leaseMs(), `giving up ${placeText(place)}`);
    try {
      const seen = await this.#read(limit);
      if (seen?.record.holder !== this.#holder) return;
      // Overwrite the lease if possible, because a delete could arrive late and remove the next owner's lease.
      if (conditionalPut) await this.#put({ ...limit, ifMatch: seen.etag }, 0);
      else await place.client.delete(pathIn(place, ownerName), limit);
    } catch (error) {
      // If the release fails, the lease expires by itself.
      throwIfBug(error);
    }
  }

  async #take({ seen: first, atMs }: PreviousOwner, call: CallOptions): Promise<void> {
    const { clock, leaseTtlMs } = this.#options;
    const untilMs = atMs + (first === undefined ? 0 : this.#waitMs(first.record));
    for (let puts = 0; ;) {
      const seen = await this.#read(call);
      throwIfAborted(call.signal);
      if (seen?.record.holder === this.#holder) return this.#held(seen);
      const isReleased = seen === undefined || seen.record.leaseTtlMs === 0;
      if (!isReleased && !isSame(seen, first)) throw this.#taken();
      this.#token = seen?.record.token ?? 0;
      if (!isReleased && !this.#isStale(seen.record, untilMs)) {
        await clock.sleep(leaseTtlMs / pollsPerLease, call);
      } else if (puts++ < maxPuts) {
        await this.#options.admit?.(call);
        await this.#tryPut(seen, call);
      } else throw this.#taken();
    }
  }

  #waitMs({ run, leaseTtlMs }: OwnerRecord): number {
    const hasCrashed = run !== undefined && run === this.#options.run;
    return hasCrashed ? leaseTtlMs * (1 - freshFraction) : leaseTtlMs;
  }

  #isStale({ renewedAtMs }: OwnerRecord, untilMs: number): boolean {
    const { clock } = this.#options;
    return clock.monotonicMs() >= untilMs || clock.wallMs() - renewedAtMs > maxSkewMs;
  }

  #held({ record, etag }: OwnerObject): void {
    this.#renewal = record.renewal;
    this.#etag = etag;
    if (this.#unconfirmedMs !== undefined) this.#freshUntilMs = this.#unconfirmedMs + record.leaseTtlMs * freshFraction;
    this.#unconfirmedMs = undefined;
  }

  /** Writes a new fencing token into the lease. Throws `volume.locked` if another process has taken the lease. */
  async #reserveToken(last: number, call: CallOptions): Promise<void> {
    this.#token = Math.max(this.#token, last) + 1;
    if (await this.#put({ ...call, ifMatch: this.#etag })) return;
    const seen = await this.#read(call);
    if (seen?.record.holder !== this.#holder || seen.record.token !== this.#token) throw this.#taken();
    // An earlier attempt wrote the token, but its response was lost.
    this.#held(seen);
  }

  async #renewForEver(): Promise<void> {
    const { clock, leaseTtlMs } = this.#options;
    const { signal } = this.#stop;
    while (this.#lost === undefined && !signal.aborted) {
      try {
        await clock.sleep(leaseTtlMs / 3, { signal });
        if (this.#catchingUp !== undefined) continue;
        using limit = new LinkedAbort(signal);
        const startedMs = clock.monotonicMs();
        const renewal = this.#renew(limit);
        this.#scheduled = { limit, ended: Promise.allSettled([renewal]), startedMs };
        await renewal;
      } catch (error) {
        // Other errors are ignored. The next renewal may succeed, and calls to the volume report the problem.
        throwIfBug(error);
      }
    }
  }

  /** Renews the lease now. */
  async #catchUp(): Promise<void> {
    const absences = this.#absences;
    await this.#endScheduled();
    try {
      // The first renewal may only find out that an earlier one took effect, or that the lease must be longer.
      for (let renewals = 0; renewals < maxPuts && this.#lost === undefined && !this.#isFresh(); renewals++) {
        using limit = deadline(this.#options.clock, 2 * slowestAnswerMs, 'the renewal of the lease', this.#stop);
        await this.#renew(limit);
      }
    } catch (error) {
      throwIfBug(error);
      throw this.#notRenewed(error);
    }
    // Another process may have used the volume and then deleted its lease, so the waiting calls must not succeed.
    if (this.#absences > absences) throw this.#notRenewed();
  }

  /** Waits for the scheduled renewal. It is aborted if it takes too long, because its connection may be dead. */
  async #endScheduled(): Promise<void> {
    if (this.#scheduled === undefined) return;
    const { clock } = this.#options;
    const { limit, ended, startedMs } = this.#scheduled;
    const leftMs = startedMs + slowestAnswerMs - clock.monotonicMs();
    if (leftMs <= 0 || !(await settlesWithin(ended, leftMs, { clock }))) limit.abort(this.#notRenewed());
    await ended;
  }

  #isFresh(): boolean {
    return this.#options.clock.monotonicMs() < this.#freshUntilMs;
  }

  #leaseMs(): number {
    return Math.max(this.#options.leaseTtlMs, Math.ceil(answersPerLease * this.#answerMs));
  }

  #recordAnswer(tookMs: number): void {
    this.#answerMs = Math.min(slowestAnswerMs, Math.max(tookMs, this.#answerMs / 2));
  }

  #notRenewed(cause?: unknown): CopysetError {
    const why = 'the lease could not be renewed in time, so another process may use the volume';
    return new CopysetError('volume.locked', `${placeText(this.#options.place)}: ${why}`, { cause });
  }

  async #renew(call: CallOptions): Promise<void> {
    const { conditionalPut } = this.#options;
    if (conditionalPut && (await this.#put({ ...call, ifMatch: this.#etag }))) return;
    const seen = await this.#read(call);
    if (seen === undefined) this.#absences += 1;
    if (seen !== undefined && seen.record.holder !== this.#holder) this.#lost = this.#taken();
    else if (seen !== undefined && conditionalPut) this.#held(seen);
    else await this.#tryPut(seen, call);
  }

  /**
   * Overwrites the lease. If the endpoint supports conditional writes, this succeeds only if it still equals `seen`.
   */
  async #tryPut(seen: OwnerObject | undefined, call: CallOptions): Promise<void> {
    const condition = seen === undefined ? ({ ifNoneMatch: '*' } as const) : { ifMatch: seen.etag };
    await this.#put({ ...call, ...(this.#options.conditionalPut && condition) });
  }

  /** Writes the lease. Returns false if the condition failed. */
  async #put(options: S3PutOptions, leaseTtlMs = this.#leaseMs()): Promise<boolean> {
    const { place, clock, unquotedEtags, run, lastToken } = this.#options;
    const renewal = this.#renewal + 1;
    const startedMs = clock.monotonicMs();
    this.#unconfirmedMs ??= startedMs;
    const freshUntilMs = startedMs + leaseTtlMs * freshFraction;
    // A shorter lease applies as soon as it is sent, because a successor may read it although no answer arrives.
    this.#freshUntilMs = Math.min(this.#freshUntilMs, freshUntilMs);
    const renewedAtMs = Math.floor(clock.wallMs());
    const more = { ...(run !== undefined && { run }), ...(lastToken !== undefined && { token: this.#token }) };
    const record = { holder: this.#holder, renewal, renewedAtMs, leaseTtlMs, ...more };
    try {
      const etag = await place.client.put(pathIn(place, ownerName), encodeLine(kind, record), {
        ...options,
        unquotedEtags,
      });
      this.#renewal = renewal;
      this.#etag = etag;
      this.#freshUntilMs = freshUntilMs;
      this.#unconfirmedMs = undefined;
      return true;
    } catch (error) {
      // AWS answers If-Match on a missing object with "not found" instead of "precondition failed".
      const isGone = isCopysetError(error, 'not_found') && error.details.what === 'object';
      if (isGone || isCopysetError(error, 'precondition_failed', 'conflict')) return false;
      throw error;
    } finally {
      this.#recordAnswer(clock.monotonicMs() - startedMs);
    }
  }

  #read(call: CallOptions = {}): Promise<OwnerObject | undefined> {
    return readOwner(this.#options.place, call);
  }

  #taken(): CopysetError {
    return new CopysetError('volume.locked', `${placeText(this.#options.place)} is served by another process`);
  }
}

export async function seeOwner(place: VolumePlace, clock: Clock, call: CallOptions): Promise<PreviousOwner> {
  const startedMs = clock.monotonicMs();
  const seen = await readOwner(place, call);
  const atMs = clock.monotonicMs();
  return { seen, atMs, tookMs: atMs - startedMs };
}

async function readOwner(place: VolumePlace, call: CallOptions): Promise<OwnerObject | undefined> {
  const object = await readSmall(place.client, pathIn(place, ownerName), call);
  if (object === undefined) return undefined;
  return { record: decodeOwner(object.bytes, placeText(place)), etag: object.etag };
}

function isSame(seen: OwnerObject, first: OwnerObject | undefined): boolean {
  return seen.record.holder === first?.record.holder && seen.record.renewal === first.record.renewal;
}

/** A damaged owner object counts as expired, so that the volume can be opened. */
function decodeOwner(bytes: Uint8Array, where: string): OwnerRecord {
  try {
    return decodeLine(bytes, kind, `the owner of the volume ${where}`) as unknown as OwnerRecord;
  } catch (error) {
    if (!isCopysetError(error, 'format.damaged')) throw error;
    return { holder: '' as HolderId, renewal: 0, renewedAtMs: 0, leaseTtlMs: 0 };
  }
}
