/**
 * Brings the inner store (the database that the journals protect) to the end of the recovered history, but never past
 * what is committed. If the inner store is lost or belongs to another history, it is first restored from a snapshot.
 */
import { assert, present } from '../../../base/assert.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { StoreId, VolumeId } from '../../../contracts/storage/ids.ts';
import type { Change, Entry } from '../kv.ts';
import type { KvSnapshot, StagingKv } from '../staging.ts';
import type { Point } from './core/history.ts';
import type { IntactJournal } from './core/recovery.ts';
import type { ReadablePlace } from './files.ts';
import type { JournalView } from './journal-view.ts';
import { readRecords } from './log-file.ts';
import { contentOf, type EncodedRecord } from './log-format.ts';
import type { RebuildProgress } from './options.ts';
import { readSnapshot, type SnapshotHeader } from './snapshot-file.ts';

export type CatchUp = {
  readonly inner: StagingKv;
  readonly history: AdoptedHistory;
  readonly progress: ((progress: RebuildProgress) => void) | undefined;
  /** Called for each journal with a damaged snapshot. */
  readonly damaged: (id: VolumeId) => void;
};

/** Applying this much holds the thread for some tens of milliseconds. */
const applyBytes = 256 * 1024;

/** Resolves when `inner` is up to date. Rejects with `journal.damaged` if no snapshot is readable. */
export async function catchUp({ inner, history, progress, damaged }: CatchUp): Promise<void> {
  const { revision, incarnation } = await inner.status();
  const { tail, chain, incarnation: ours } = history.journal;
  const meter = new Meter(history.bytes, progress);
  if (incarnation !== ours || revision < chain.revision) {
    const restored = await restoreNewest({ inner, history, damaged }, meter);
    await replay(inner, history.records(restored), meter);
  } else if (revision < tail.revision) {
    await replay(inner, history.records(history.sequenceBefore(revision)), meter);
  }
  const reached = (await inner.status()).revision;
  assert(reached === tail.revision, `the store is at revision ${reached}, its journal ends at ${tail.revision}`);
}

/** Restores the first snapshot that is readable to its end and returns its sequence. */
async function restoreNewest({ inner, history, damaged }: Omit<CatchUp, 'progress'>, meter: Meter): Promise<number> {
  let failure: unknown;
  for (const { place, header, snapshot } of history.snapshots()) {
    try {
      await inner.restore(meter.counting(snapshot));
      return header.point.sequence;
    } catch (error) {
      if (!isCopysetError(error, 'format.damaged')) throw error;
      damaged(place.id);
      failure = error;
    }
  }
  throw new CopysetError('journal.damaged', 'no snapshot of the journals can be read to its end', { cause: failure });
}

type Records = ReturnType<AdoptedHistory['records']>;

/** Applies the records to the inner store, skipping those that it already has. */
async function replay(inner: StagingKv, records: Records, meter: Meter): Promise<void> {
  const { revision } = await inner.status();
  let changes: Change[] = [];
  let bytes = 0;
  for await (const record of records) {
    meter.add(record.body.byteLength);
    const content = contentOf(record);
    if (content.kind !== 'batch' || record.point.revision <= revision) continue;
    changes.push(...content.changes);
    bytes += record.body.byteLength;
    if (bytes < applyBytes) continue;
    await inner.apply(changes);
    changes = [];
    bytes = 0;
  }
  await inner.apply(changes);
}

/** Reports the progress of a rebuild in bytes of snapshot and log. */
class Meter {
  readonly #totalBytes: number;
  readonly #progress: ((progress: RebuildProgress) => void) | undefined;
  #doneBytes = 0;

  constructor(totalBytes: number, progress: ((progress: RebuildProgress) => void) | undefined) {
    this.#totalBytes = totalBytes;
    this.#progress = progress;
  }

  add(bytes: number): void {
    this.#doneBytes = Math.min(this.#doneBytes + bytes, this.#totalBytes);
    this.#progress?.({ doneBytes: this.#doneBytes, totalBytes: this.#totalBytes });
  }

  counting({ status, batches }: KvSnapshot): KvSnapshot {
    return { status, batches: this.#counted(batches) };
  }

  async *#counted(batches: AsyncIterable<readonly Entry[]>): AsyncGenerator<readonly Entry[]> {
    for await (const batch of batches) {
      yield batch;
      this.add(batch.reduce((sum, { key, value }) => sum + key.byteLength + value.byteLength, 0));
    }
  }
}

/** The state of a journal, and the directory from which it was read. */
export type Source = { readonly place: ReadablePlace; readonly view: JournalView };

export type FoundSnapshot = {
  readonly place: ReadablePlace;
  readonly header: SnapshotHeader;
  readonly snapshot: KvSnapshot;
};

/**
 * The history that a recovery continues. It consists of the records of one journal and the matching snapshots of all
 * journals. Several snapshots are needed because any of them can turn out to be damaged.
 */
export class AdoptedHistory {
  readonly journal: IntactJournal;
  readonly #storeId: StoreId;
  readonly #source: Source;
  readonly #sources: readonly Source[];

  /** `sources` lists all journals that were read, including `journal`. */
  constructor(storeId: StoreId, journal: IntactJournal, sources: readonly Source[]) {
    const source = sources.find(({ place }) => place.id === journal.id);
    this.journal = journal;
    this.#storeId = storeId;
    this.#source = present(source, 'the adopted journal');
    this.#sources = sources;
  }

  get tail(): Point {
    return this.journal.tail;
  }

  /** Size of the journal's files. */
  get bytes(): number {
    return this.#source.view.bytes;
  }

  /** The records after `after`, which must not be below `journal.chain.after`. */
  records(after: number): AsyncGenerator<EncodedRecord> {
    const { place, view } = this.#source;
    return readRecords({ place, storeId: this.#storeId, files: view.files, after, until: this.tail.sequence });
  }

  /** Returns a recent sequence after which all changes above `revision` follow. */
  sequenceBefore(revision: number): number {
    const { base, chain } = this.journal;
    const starts = this.#source.view.files.flatMap(({ header, until }) =>
      header !== undefined && header.previous.sequence <= Math.min(until, this.tail.sequence) ? header.previous : [],
    );
    // Files from before the snapshot may be left from another history.
    const points = [
      base,
      ...starts.filter(({ sequence, term }) => sequence > base.sequence && term.number >= base.term.number),
    ];
    return Math.max(
      chain.after,
      ...points.filter((point) => point.revision <= revision).map(({ sequence }) => sequence),
    );
  }

  /** Whether the method `from` can be called with this sequence. */
  holds(sequence: number): boolean {
    return sequence > this.journal.chain.after || sequence === this.journal.base.sequence;
  }

  /**
   * Returns the point at `sequence` and the records after it. A caller that stops reading early must call
   * `records.return`.
   */
  async from(sequence: number): Promise<{ previous: Point; records: AsyncGenerator<EncodedRecord> }> {
    const { base } = this.journal;
    if (sequence === base.sequence) return { previous: base, records: this.records(sequence) };
    const records = this.records(sequence - 1);
    const first = await records.next();
    assert(first.done !== true, 'the adopted journal holds the record');
    return { previous: first.value.point, records };
  }

  /**
   * Returns the snapshots from which this history can be replayed. That of the adopted journal comes first, followed by
   * those of other journals, newest first.
   */
  snapshots(): FoundSnapshot[] {
    const { chain, incarnation } = this.journal;
    const others = this.#sources.filter((one) => one !== this.#source).toSorted(newestFirst);
    return [this.#source, ...others].flatMap(({ place, view: { base } }) => {
      const goesOn =
        base !== undefined && base.status.incarnation === incarnation && base.point.sequence >= chain.after;
      return goesOn ? [{ place, header: base, snapshot: readSnapshot(place.disk, base) }] : [];
    });
  }
}

function newestFirst(left: Source, right: Source): number {
  return (right.view.base?.point.sequence ?? 0) - (left.view.base?.point.sequence ?? 0);
}
