/**
 * Makes the target equal to the current state of one object key. Repeating that does no harm.
 *
 * Copyset may replace or delete only what it has written, also after a crash. And a request that has failed, or that a
 * deposed coordinator has sent, may still arrive after later ones. So each change has three steps:
 *
 * 1. A commit announces the change. It stores the origin of the new object, and a retry record with a *doubt*.
 * 2. The target is changed.
 * 3. A commit stores the result, and removes the doubt.
 *
 * A doubt that an earlier attempt has left stays for a month. The key is compared again and again meanwhile, at growing
 * intervals, so a late request is undone.
 */

import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { dayMs } from '../../base/units.ts';
import type { Content } from '../../clients/transfer/copy-version.ts';
import { findReplaceable } from '../../store/catalog/find-version.ts';
import type { TargetRecord } from '../../store/catalog/records/attachment.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import type { VersionRecord } from '../../store/catalog/records/version.ts';
import type { RecentConfirmation } from '../../store/catalog/stored.ts';
import type { TargetDependencies } from './dependencies.ts';
import type { Destination, Found, Write } from './destination.ts';
import type { KeyRecords, Ledger } from './ledger.ts';
import { describeLeftover, mayHaveLeftovers } from './leftovers.ts';
import type { CopyRecord, RetryRecord } from './records.ts';
import { contentOf, partBytes, type Reading } from './store-source.ts';

export type CopyContext = Reading &
  Pick<TargetDependencies, 'kv' | 'clock'> & {
    readonly target: TargetRecord;
    readonly bucket: BucketRecord;
    readonly ledger: Ledger;
    readonly destination: Destination;
    readonly confirmation: RecentConfirmation;
  };

const doubtLastsMs = 30 * dayMs;
const minRetryMs = 1_000;
const maxRetryMs = 15 * 60_000;

/** A retry that is further away than any pause was planned by a clock that was ahead. */
export function isRetryDue(
  { dueMs, doubtMs }: { dueMs: number; doubtMs?: number | undefined },
  nowMs: number,
): boolean {
  return dueMs <= nowMs || dueMs - nowMs > (doubtMs === undefined ? maxRetryMs : doubtLastsMs);
}
const maxAttemptsKept = 16;

/** Why an object cannot be copied. */
export type CopyFailure = { readonly problem: string; readonly isNameTaken?: true };

/** Why an object is not copied now. Without a key to wait for, it is tried again after a pause. */
export type SkipReason = CopyFailure | { readonly waitsFor: string | undefined };

type CopyHooks = {
  readonly isLoggedDelete: boolean;
  /** Called before a version is written. */
  readonly findSkipReason: (record: VersionRecord) => Promise<SkipReason | undefined>;
  /** Awaited before an object at the target is replaced or deleted. */
  readonly beforeLoss: () => Promise<void>;
};

export function versionOf({ stamp, site }: Pick<VersionRecord, 'stamp' | 'site'>): string {
  return `${stamp} ${site}`;
}

/** The records of copies stay behind when a target moves, so Copyset cannot tell who has written such an object. */
const nameIsTaken =
  'the target has an unknown object with this name: a copy from before the target was moved or added again, ' +
  'or the work of another program; only --overwrite replaces it';

export class KeyCopy {
  readonly #context: CopyContext;
  readonly #key: string;
  #records: KeyRecords;
  /** The doubt that an earlier attempt has left. */
  readonly #earlierDoubtMs: number | undefined;
  #isWithdrawn = false;

  private constructor(context: CopyContext, key: string, records: KeyRecords) {
    this.#context = context;
    this.#key = key;
    this.#records = records;
    this.#earlierDoubtMs = records.retry?.doubtMs;
  }

  static async open(context: CopyContext, key: string): Promise<KeyCopy> {
    return new KeyCopy(context, key, await context.ledger.read(key));
  }

  /** Resolves with the reason if the object is not copied. After a failure, the caller must call `setAside`. */
  async run(hooks: CopyHooks): Promise<SkipReason | undefined> {
    const { target, confirmation, signal } = this.#context;
    let current = await this.#findCurrent(this.#key);
    if (current === undefined && !hooks.isLoggedDelete && target.deletes && this.#records.copy !== undefined) {
      // Only the lack of a record says that the object was deleted.
      await confirmation.ensure({ signal });
      current = await this.#findCurrent(this.#key);
    }
    if (current !== undefined) return await this.#copy(current, hooks);
    if (await this.#isUnrecorded()) return { problem: describeLeftover(target) };
    await this.#remove(hooks);
    return undefined;
  }

  /** Deletes the copy of a last file if it is outdated. Such a key is due anyway, so it is copied again later. */
  async withdraw(): Promise<void> {
    const { copy } = this.#records;
    if (copy === undefined && !(await this.#isUnrecorded())) return;
    const current = await this.#findCurrent(this.#key);
    if (current !== undefined && versionOf(current) === copy?.version) return;
    if (copy === undefined) await this.#claimOutdated(current);
    if (this.#records.copy === undefined) return;
    this.#isWithdrawn = true;
    await this.#remove();
  }

  /** Records a last file from before a move if `current` will replace it. A leftover keeps its folder instead. */
  async #claimOutdated(current: VersionRecord | undefined): Promise<void> {
    const { target, destination } = this.#context;
    if (current === undefined)
      throw new CopysetError('conflict', `its copy belongs to the folder of ${this.#key}, which the bucket lacks`);
    const content = contentOf(target, current, this.#context);
    const found = await destination.find(this.#key, content);
    if (found === undefined) return;
    const verdict = await this.#judge(found, versionOf(current), content);
    if (verdict === 'outdated' || (verdict === 'foreign' && target.overwrites)) await this.#announce(found.origin);
  }

  /** Records that the object is not copied, and when to try again. `sinceMs` is explained in `RetryRecord`. */
  async setAside({ problem, isNameTaken }: CopyFailure, sinceMs: number): Promise<void> {
    const { copy, retry } = this.#records;
    const nowMs = this.#nowMs();
    const failures = (retry?.failures ?? 0) + 1;
    const dueMs = nowMs + Math.min(maxRetryMs, minRetryMs * 2 ** (failures - 1));
    const earliestMs = Math.min(sinceMs, retry?.sinceMs ?? nowMs);
    await this.#store({
      copy,
      retry: { ...retry, key: this.#key, dueMs, problem, isNameTaken, sinceMs: earliestMs, failures },
    });
  }

  async #findCurrent(key: string): Promise<VersionRecord | undefined> {
    const { kv, bucket, signal } = this.#context;
    const current = (await findReplaceable(kv, bucket, key, { signal })).current?.record;
    return current?.isDeleteMarker ? undefined : current;
  }

  async #copy(record: VersionRecord, hooks: CopyHooks): Promise<SkipReason | undefined> {
    const { target, destination } = this.#context;
    if (record.encryption?.kind === 'sse-c') return { problem: "it is encrypted with a client's key (SSE-C)" };
    if (record.encryption !== undefined && target.encrypted === 'encrypted' && !destination.canEncrypt)
      return {
        problem: 'it is encrypted, but its file would hold plain text; `target add` accepts that with --plain-text',
      };
    const content = contentOf(target, record, this.#context);
    const found = await destination.find(this.#key, content);
    if (found?.conflict !== undefined) return { problem: found.conflict };
    const version = versionOf(record);
    const verdict = found === undefined ? 'outdated' : await this.#judge(found, version, content);
    if (verdict === 'foreign' && !target.overwrites) return { problem: nameIsTaken, isNameTaken: true };
    if (verdict !== 'equal') {
      const skipReason = await hooks.findSkipReason(record);
      if (skipReason !== undefined) return skipReason;
      if (found !== undefined) await hooks.beforeLoss();
    }
    const written =
      found !== undefined && verdict === 'equal'
        ? found
        : await destination.write({
            content,
            replaces: found,
            announce: (origin) => this.#announce(origin),
            uploads: this.#uploads(),
          });
    await this.#settle({ version, origin: written.origin, etag: written.etag });
    return undefined;
  }

  async #judge(found: Found, version: string, content: Content): Promise<'equal' | 'outdated' | 'foreign'> {
    const { copy } = this.#records;
    if (copy?.version === version && copy.origin === found.origin && copy.etag === found.etag) return 'equal';
    const looksEqual = found.origin === (await this.#context.destination.originOf(content));
    // An earlier target or an export may have written the object. A bare ETag is no evidence for that.
    if (copy === undefined && looksEqual && found.origin !== found.etag) return 'equal';
    if (!isOwn(found, copy)) return 'foreign';
    return looksEqual && found.isSigned === true ? 'equal' : 'outdated';
  }

  /** Whether a moved target has an object under this key, and the ledger has no record of it. */
  async #isUnrecorded(): Promise<boolean> {
    if (!mayHaveLeftovers(this.#context.target) || this.#records.copy !== undefined) return false;
    const found = await this.#findSurely().catch((error: unknown) => {
      // A service that refuses the name has no copy under it.
      if (!isCopysetError(error) || error.details.status !== 400) throw error;
      // An expired token causes the same status, but also fails this check.
      return this.#context.destination.checkReachable().then(() => undefined);
    });
    return found !== undefined && found.conflict === undefined && !this.#key.endsWith('/');
  }

  /** A missing bucket or an unmounted disk looks like a missing object, and may have returned just before the check. */
  async #findSurely(): Promise<Found | undefined> {
    const { destination } = this.#context;
    const find = () => destination.find(this.#key, undefined);
    return (await find()) ?? (await destination.checkReachable().then(find));
  }

  async #remove(hooks?: CopyHooks): Promise<void> {
    const { target, destination } = this.#context;
    const { copy } = this.#records;
    if (copy === undefined || !target.deletes) return await this.#settle(copy);
    const found = await this.#findSurely();
    // The record of an object that another program has edited stays, because only it reveals the edit.
    if (found !== undefined && !isOwn(found, copy)) return await this.#settle(found.isSigned ? copy : undefined);
    if (found !== undefined) {
      await hooks?.beforeLoss();
      await this.#announce(found.origin);
    }
    await destination.remove(this.#key, found, async (key) => (await this.#findCurrent(key)) !== undefined);
    await this.#settle(undefined);
  }

  async #announce(origin: string): Promise<void> {
    const { copy, retry } = this.#records;
    const [key, nowMs] = [this.#key, this.#nowMs()];
    const attempts = [...(copy?.attempts ?? []).filter((each) => each !== origin), origin].slice(-maxAttemptsKept);
    await this.#store({
      copy: { ...copy, key, version: undefined, attempts },
      retry: { ...retry, key, dueMs: nowMs + minRetryMs, doubtMs: nowMs },
    });
  }

  /** Stores what the target has now. */
  async #settle(state: Pick<CopyRecord, 'version' | 'origin' | 'etag' | 'attempts'> | undefined): Promise<void> {
    const { copy: before } = this.#records;
    const [key, nowMs, doubtMs] = [this.#key, this.#nowMs(), this.#earlierDoubtMs];
    if (before?.uploadId !== undefined) await this.#context.destination.abandonUpload(key, before.uploadId);
    const retry: RetryRecord | undefined =
      doubtMs === undefined || nowMs - doubtMs > doubtLastsMs
        ? undefined
        : { key, doubtMs, dueMs: nowMs + Math.max(minRetryMs, Math.floor((nowMs - doubtMs) / 2)) };
    const { version, origin, etag } = state ?? {};
    const attempts = retry === undefined ? state?.attempts : before?.attempts;
    const isSame =
      before?.uploadId === undefined &&
      version === before?.version &&
      origin === before?.origin &&
      etag === before?.etag &&
      attempts === before?.attempts;
    const copy = origin === undefined && attempts === undefined ? undefined : { key, version, origin, etag, attempts };
    // A withdrawal does not solve the problem of a key that was set aside.
    const unsolved = this.#isWithdrawn && this.#records.retry?.problem !== undefined ? this.#records.retry : undefined;
    await this.#store({ copy: isSame && copy !== undefined ? before : copy, retry: unsolved ?? retry });
  }

  /** The unfinished upload is in the catalog, so that any coordinator can resume it. */
  #uploads(): Write['uploads'] {
    const store = (uploadId?: string, uploadVersion?: string) =>
      this.#store({ ...this.#records, copy: { ...this.#records.copy, key: this.#key, uploadId, uploadVersion } });
    return {
      find: async () => {
        const { uploadId, uploadVersion: version = '' } = this.#records.copy ?? {};
        return uploadId === undefined ? undefined : { uploadId, version, partBytes };
      },
      keep: (_, { uploadId, version }) => store(uploadId, version),
      forget: () => store(),
    };
  }

  async #store(records: KeyRecords): Promise<void> {
    await this.#context.ledger.write(this.#key, this.#records, records);
    this.#records = records;
  }

  #nowMs(): number {
    return Math.floor(this.#context.clock.wallMs());
  }
}

/** Whether Copyset has written the object, and no other program has changed it since. */
function isOwn(found: Found, copy: CopyRecord | undefined): boolean {
  // Some clients keep the metadata when they edit an object.
  if (found.origin === copy?.origin) return found.etag === copy.etag;
  return found.isSigned === true || copy?.attempts?.includes(found.origin) === true;
}
