/** Reads the copy of the catalog that a volume in a storage engine keeps. It writes nothing there. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { isUrl } from '../../../base/config/volume-location.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { Put } from '../../../store/kv/kv.ts';
import { readRecords } from '../records.ts';
import { openCopy } from './location.ts';

type CopyPlace = { readonly url: string; readonly rootSecret: string; readonly workDir: string };

/** `skipped` counts the newer snapshots that are damaged. `records` are in key order, and can be read once. */
type FoundCopy = {
  readonly storeId: string;
  readonly atMs: number;
  readonly skipped: number;
  readonly records: AsyncIterable<Put>;
};

/** Calls `use` with the newest snapshot that is intact. Rejects with `not_found` if the root key has no copy there. */
export async function withNewestCopy<T>(
  { url, rootSecret, workDir }: CopyPlace,
  use: (copy: FoundCopy) => Promise<T>,
  call: CallOptions = {},
): Promise<T> {
  if (!isUrl(url)) throw new CopysetError('request.invalid', 'Give the URL of a volume in S3 or HDFS');
  await using stack = new AsyncDisposableStack();
  const repository = stack.adopt(await openCopy(url, rootSecret, workDir), (opened) => opened.close());
  const { snapshots, damaged } = await repository.snapshots(call);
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
    return await use({ storeId: snapshot.storeId, atMs: snapshot.atMs, skipped: newer + damaged.length, records });
  }
  if (snapshots.length + damaged.length > 0)
    throw new CopysetError('format.damaged', 'The copy of the catalog in this volume is damaged. Try another volume');
  throw new CopysetError('not_found', 'This volume has no copy of the catalog for this root key', {
    details: { hint: "check the URL, use the store's last root key, or try another volume of the store" },
  });
}
