/**
 * Announces the parts of multipart uploads to the replicas, so that their blocks cross the link during the upload. The
 * client waits for nothing. The version later brings whatever is missing, so a part may be skipped for any reason.
 */
import { InFlight } from '../../../../base/async/promises.ts';
import { throwIfBug } from '../../../../base/errors.ts';
import { findBucket } from '../../../../store/catalog/buckets.ts';
import { isReplicated, readersOf } from '../../../../store/catalog/replicated.ts';
import { readRecord } from '../../../../store/catalog/stored.ts';
import { partCodec, partKey } from '../../../../store/catalog/uploads.ts';
import type { PartInfo, UploadPath } from '../../../../store/object/store.ts';
import { type AnnouncedPart, announceParts, dataOf } from '../../protocol/data-messages.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { askAbout, type Partner } from '../../roles/agree.ts';
import { reachMs } from '../../roles/catch-up.ts';

/** This many parts of one bucket can wait for one replica. */
const maxWaitingParts = 1_024;

export class Announcer {
  readonly #deps: SiteDependencies;
  /** Each bucket has at most one running call to a replica. The parts that come meanwhile wait here for the next. */
  readonly #waiting = new Map<string, AnnouncedPart[]>();
  readonly #running = new InFlight();

  constructor(deps: SiteDependencies) {
    this.#deps = deps;
  }

  /** Call this when the part has been committed. */
  add(path: UploadPath, { number, bytes }: PartInfo): void {
    const { limits, log } = this.#deps;
    if (bytes <= limits.maxBytesAfterCommit) return;
    const ended = this.#announce(path, number).catch(throwIfBug);
    this.#running.track(ended).catch((error: unknown) => log.error('Cannot announce a part.', { error }));
  }

  /** Resolves when the calls that are running have ended. */
  settled(): Promise<void> {
    return this.#running.settled();
  }

  async #announce(path: UploadPath, number: number): Promise<void> {
    const deps = this.#deps;
    const call = { signal: deps.stopping };
    const { record: bucket } = await findBucket(deps.context.kv, path.bucket, call);
    if (!isReplicated(bucket)) return;
    const part = await readRecord(deps.context.kv, partCodec, partKey(path.id, number), call);
    if (part === undefined) return;
    const announced = { ...dataOf(part.record), upload: path.id };
    await Promise.all(readersOf(bucket.sites).map((site) => this.#send({ deps, bucket, site }, announced)));
  }

  async #send(replica: Partner, part: AnnouncedPart): Promise<void> {
    const id = `${replica.bucket.id} ${replica.site}`;
    const queue = this.#waiting.get(id);
    if (queue !== undefined) return void (queue.length < maxWaitingParts && queue.push(part));
    const waiting = [part];
    const call = { signal: this.#deps.stopping, reachMs };
    this.#waiting.set(id, waiting);
    try {
      while (waiting.length > 0) await askAbout(replica, announceParts, { parts: waiting.splice(0) }, call);
    } catch (error) {
      throwIfBug(error);
    } finally {
      this.#waiting.delete(id);
    }
  }
}
