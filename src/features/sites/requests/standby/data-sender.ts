/**
 * A standby applies changes in order, and every write, lock renewal and latest read waits until it has applied all of
 * them. A version whose data still had to cross the link would therefore stop its bucket. So the data goes first:
 *
 * 1. While the data arrives, the home has the standby fetch it, and keep it as early parts (catalog/uploads.ts).
 *    The body of a PUT is read only as fast as the link carries it (write-transfer.ts).
 * 2. Before the commit, the home names the whole content. The standby fetches what it still lacks, and records one
 *    early part for all of it.
 * 3. The home commits the version. The link replaces that early part with the version, whatever its size.
 * 4. The home waits for the standby's confirmation, as for every write (guard.ts).
 *
 * Only step 4 is needed for safety. If an early part is missing, the link fetches the blocks as for any other replica.
 * A part of a multipart upload takes the same steps (link/apply-uploads.ts).
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../../base/errors.ts';
import { TeamSemaphore } from '../../../../base/teams/team-semaphore.ts';
import type { BucketRecord } from '../../../../store/catalog/records/bucket.ts';
import { isHome } from '../../../../store/catalog/replicated.ts';
import { maxSmallBytes } from '../../blocks/carrier.ts';
import { patiently } from '../../blocks/download.ts';
import { partNumbers } from '../../blocks/intake.ts';
import { type Data, storeData } from '../../protocol/data-messages.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { haveRolesChanged } from '../../protocol/problems.ts';
import { type Partner, withCurrentRoles } from '../../roles/agree.ts';
import { askLong } from '../../roles/long-calls.ts';
import { untilDoneOrReleased } from '../../roles/lost-standby.ts';

type Request = Data & { readonly wholeNumber?: number | undefined };

/** Each call needs a connection, and these limits leave enough connections for confirmations. */
const maxCalls = { small: 128, large: 64 };
/** A call lasts until its whole object has crossed the link, so one bucket may make only this share of the calls. */
const sharePerBucket = 3 / 4;
/** A team may make this share of the calls of a bucket, and of all calls. */
const sharePerTeam = 7 / 8;

export class DataSender {
  readonly #deps: SiteDependencies;
  readonly #calls = new Map<string, TeamSemaphore>();
  #wholeNumber: number | undefined;

  constructor(deps: SiteDependencies) {
    this.#deps = deps;
  }

  /**
   * Numbers an early part. Writes of the same content need different numbers, because the link uses up one early part
   * for each. Each node counts from a random start, so the equal parts of an upload hardly ever share a number.
   */
  nextWholeNumber(): number {
    this.#wholeNumber = ((this.#wholeNumber ?? this.#deps.context.random.integer(partNumbers)) + 1) % partNumbers;
    return this.#wholeNumber;
  }

  /** Returns the standby to which this site sends the bucket's data first, if there is one. */
  standbyOf(bucket: BucketRecord): Partner | undefined {
    const deps = this.#deps;
    if (!isHome(bucket) || bucket.sites.hold === 'restored') return undefined;
    const { standby } = bucket.sites;
    if (standby === undefined || standby.state === 'behind') return undefined;
    return { deps, bucket, site: standby.site };
  }

  /**
   * Resolves when the standby has the data, or if the bucket has no standby. Rejects with `site.unreachable`. Once the
   * standby has begun to work on the write, the call is repeated after an interruption. `hasProgress` says that an
   * earlier call has already sent data of this write.
   */
  async send(bucket: string, data: Request, options: CallOptions & { readonly hasProgress?: boolean }): Promise<void> {
    const { signal } = options;
    let { hasProgress = false } = options;
    const attempt = (onProgress?: () => void) => {
      const onInterrupted = () => {
        hasProgress = true;
        onProgress?.();
      };
      return this.#withStandby(bucket, (standby, call) => this.#ask(standby, data, onInterrupted, call), { signal });
    };
    try {
      await attempt();
    } catch (error) {
      if (!hasProgress || !isCopysetError(error, 'site.unreachable')) throw error;
      await patiently({ clock: this.#deps.context.clock, signal }, attempt);
    }
  }

  #withStandby(
    name: string,
    work: (standby: Partner, call: CallOptions) => Promise<unknown>,
    options: CallOptions,
  ): Promise<void> {
    const ifStandby = async (bucket: BucketRecord) => {
      const standby = this.standbyOf(bucket);
      if (standby === undefined) return;
      const attempt = (call: CallOptions) =>
        work(standby, call).catch((error: unknown) => {
          throw explain(standby, error, call);
        });
      await untilDoneOrReleased(standby, attempt, options);
    };
    return withCurrentRoles(this.#deps, name, ifStandby, options);
  }

  async #ask(standby: Partner, data: Request, onInterrupted: () => void, options: CallOptions): Promise<void> {
    const lane = data.wholeNumber !== undefined && data.bytes <= maxSmallBytes ? 'small' : 'large';
    const acquire = (scope: string, calls: number) => {
      const limits = { capacity: calls, capacityOfTeam: sharePerTeam * calls, maxWaitersOfTeam: Infinity };
      const newLimit = () => new TeamSemaphore('calls that send data to a standby', limits);
      return this.#calls.getOrInsertComputed(`${lane} ${scope}`, newLimit).acquire(1, options);
    };
    using _ofBucket = await acquire(`bucket ${standby.bucket.name}`, sharePerBucket * maxCalls[lane]);
    using _ofSite = await acquire(`site ${standby.site}`, maxCalls[lane]);
    let isWorking = false;
    const onProgress = () => {
      isWorking = true;
    };
    try {
      await askLong(standby, storeData, data, { ...options, onProgress });
    } catch (error) {
      if (isWorking && isCopysetError(error, 'site.unreachable', 'closed')) onInterrupted();
      throw error;
    }
  }
}

/** A client must not take an error of the standby, such as a full disk, for an error of this site. */
function explain({ bucket, site }: Partner, thrown: unknown, { signal }: CallOptions): unknown {
  const cause = toCopysetError(thrown);
  if (signal?.aborted === true || haveRolesChanged(cause) || cause.kind === 'bug') return thrown;
  const message = `This request to bucket ${bucket.name} needs site ${site}, which cannot store its data`;
  return new CopysetError('site.unreachable', `${message}: ${cause.message}`, { cause });
}
