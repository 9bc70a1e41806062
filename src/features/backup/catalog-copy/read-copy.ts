/** Reads the copy of the catalog that a volume keeps. It writes nothing there. */
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { lowestFormatLevel } from '../../../base/format-level.ts';
import type { RecordKind } from '../../../store/catalog/codec/keys.ts';
import type { Put } from '../../../store/kv/kv.ts';
import { migrateRecord } from '../../../store/migrations/records/steps.ts';
import { type LoadOptions, readRecords } from '../records.ts';
import { type CopyPlace, openCopy } from './location.ts';

/** `skipped` counts the newer snapshots that are damaged. `records` are in key order, and can be read once. */
type FoundCopy = {
  readonly storeId: string;
  readonly atMs: number;
  /** The database that was copied, and its revision. */
  readonly incarnation: string | undefined;
  readonly revision: number | undefined;
  readonly skipped: number;
  /** These have the format of the release that made the copy, so the catalog that gets them must be migrated. */
  readonly records: AsyncIterable<Put>;
  /** Reads the snapshot again for the records of one kind, in today's format. */
  readonly recordsOf: (kind: RecordKind) => AsyncIterable<Put>;
};

/** Calls `use` with the newest snapshot that is intact. Rejects with `not_found` if the root key has no copy there. */
export async function withNewestCopy<T>(
  place: CopyPlace,
  use: (copy: FoundCopy) => Promise<T>,
  call: LoadOptions = {},
): Promise<T> {
  await using stack = new AsyncDisposableStack();
  const repository = stack.adopt(await openCopy(place), (opened) => opened.close());
  const { snapshots, damaged } = await repository.snapshots(call).catch((error: unknown) => {
    if (!isCopysetError(error, 'disk.not_found')) throw error;
    return { snapshots: [], damaged: [] };
  });
  for (const [newer, snapshot] of snapshots.toReversed().entries()) {
    const rest = readRecords(repository, snapshot, undefined, call);
    stack.defer(async () => void (await rest.return(undefined)));
    // All segments are read and verified before the first record arrives.
    const first = await rest.next().catch((error: unknown) => {
      if (!isCopysetError(error, 'format.damaged')) throw error;
    });
    if (first === undefined || first.done === true) continue;
    const records = (async function* () {
      yield first.value;
      yield* rest;
    })();
    const { storeId, atMs, incarnation, revision, formerLevel = lowestFormatLevel } = snapshot;
    async function* recordsOf(kind: RecordKind): AsyncGenerator<Put> {
      for await (const record of readRecords(repository, snapshot, [kind], call)) {
        const migrated = migrateRecord(formerLevel, record);
        if (migrated !== undefined) yield migrated;
      }
    }
    return await use({ storeId, atMs, incarnation, revision, skipped: newer + damaged.length, records, recordsOf });
  }
  if (snapshots.length + damaged.length > 0)
    throw new CopysetError('format.damaged', 'The copy of the catalog in this volume is damaged. Try another volume');
  throw new CopysetError('not_found', 'This volume has no copy of the catalog for this root key', {
    details: { hint: "check the path or URL, use the store's last root key, or try another volume of the store" },
  });
}
