/**
 * Sends the parts of multipart uploads to the standby as they arrive. The client does not wait for that, because only
 * the completion can keep its connection alive during a long wait. The completion sends whatever is missing, so a part
 * may be skipped for any reason.
 */
import { type CallOptions, LinkedAbort } from '../../../../base/async/abort.ts';
import { TeamSemaphore } from '../../../../base/async/team-semaphore.ts';
import { settlesWithin } from '../../../../base/clock.ts';
import { getOrCreate } from '../../../../base/memoize.ts';
import { MiB } from '../../../../base/units.ts';
import { findBucket } from '../../../../store/catalog/buckets.ts';
import { type PartRecord, partCodec, partKey } from '../../../../store/catalog/records/part.ts';
import { type UploadRecord, uploadCodec, uploadKey } from '../../../../store/catalog/records/upload.ts';
import { readRecord } from '../../../../store/catalog/stored.ts';
import type { PartInfo, UploadPath } from '../../../../store/object/store.ts';
import type { SiteParts } from '../../protocol/parts.ts';
import type { DataSender } from './data-sender.ts';
import { windowBytes } from './messages.ts';

const windowLimits = { capacity: windowBytes, capacityOfTeam: windowBytes, maxWaitersOfTeam: 20_000 };
/** A small part counts as this large, which limits how many are sent at once. */
const minChargedBytes = 4 * MiB;
/** While a part is on its way, its upload is read this often, because any node may abort it. */
const abortPollMs = 1_000;

export class PartSender {
  readonly #parts: SiteParts;
  readonly #sender: DataSender;
  readonly #queues = new Map<string, TeamSemaphore>();

  constructor(parts: SiteParts, sender: DataSender) {
    this.#parts = parts;
    this.#sender = sender;
  }

  /** Call this when the part has been committed. */
  add(path: UploadPath, { number, bytes }: PartInfo): void {
    const { context, limits } = this.#parts;
    if (bytes <= limits.maxBytesAfterCommit) return;
    this.#sender.inBackground(async (call) => {
      const site = this.#sender.standbyOf((await findBucket(context.kv, path.bucket, call)).record)?.site;
      if (site === undefined) return;
      const newQueue = () => new TeamSemaphore('parts for a standby', windowLimits);
      const charged = Math.min(windowBytes, Math.max(minChargedBytes, bytes));
      using _ = await getOrCreate(this.#queues, site, newQueue).acquire(charged, call);
      const part = (await readRecord(context.kv, partCodec, partKey(path.id, number), call))?.record;
      const upload = part && (await this.#readUpload(part, call));
      if (part === undefined || upload === undefined || upload.isCompleting === true) return;
      await this.#sendWhileOpen(path.bucket, part, call);
    });
  }

  async #sendWhileOpen(bucket: string, part: PartRecord, call: CallOptions): Promise<void> {
    const { clock } = this.#parts.context;
    using abort = new LinkedAbort(call.signal);
    const { uploadId: transfer, number, key, bytes, classId, blocks, manifest, manifestDepth } = part;
    const data = { transfer, number, isWhole: false, key, bytes, classId, blocks, manifest, manifestDepth };
    const sending = this.#sender.send(bucket, data, { signal: abort.signal });
    let isOpen = true;
    try {
      for (let hasEnded = false; isOpen && !hasEnded; ) {
        hasEnded = await settlesWithin(sending, abortPollMs, { clock, ...call });
        isOpen = (await this.#readUpload(part, call)) !== undefined;
      }
    } finally {
      abort.abort(undefined);
    }
    // The request that ended the upload may have told the standby before this part was recorded there.
    if (!isOpen) this.#sender.forget(bucket, transfer);
    await sending;
  }

  async #readUpload({ bucketId, key, uploadId }: PartRecord, call: CallOptions): Promise<UploadRecord | undefined> {
    return (await readRecord(this.#parts.context.kv, uploadCodec, uploadKey(bucketId, key, uploadId), call))?.record;
  }
}
