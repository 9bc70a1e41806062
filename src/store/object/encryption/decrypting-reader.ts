/** Serves a GET of an encrypted object. */

import type { CallOptions } from '../../../base/async/abort.ts';
import type { VersionRecord } from '../../catalog/records/version.ts';
import { findMovedVersion } from '../content/moved-version.ts';
import { paceDownload } from '../content/pace-download.ts';
import type { ObjectContext } from '../context.ts';
import { planOf } from '../read-plan.ts';
import type { ObjectPath, ObjectReader } from '../store.ts';
import { readableOf, readPlain, storedRange } from './read-plain.ts';

/** `key` is the content key. */
type Reading = CallOptions &
  Pick<ObjectReader, 'info' | 'range'> & {
    readonly record: VersionRecord;
    readonly recordKey: Uint8Array;
    readonly key: Uint8Array;
  };

/** This reader never offers file ranges, because files hold the ciphertext. */
export function decryptingReader(context: ObjectContext, path: ObjectPath, reading: Reading): ObjectReader {
  const { info, range, recordKey, key, signal } = reading;
  let { record } = reading;
  let readable = readableOf(record, key);
  const recover = async (error: unknown) => {
    const moved = await findMovedVersion(context, { record, recordKey, signal }, error);
    if (moved === undefined) return false;
    record = moved;
    readable = { ...readable, content: moved };
    return true;
  };
  async function* read() {
    const content = { ...record, bytes: storedRange(readable, { from: 0, to: record.bytes }).to };
    // Chunks widen each range, and read-ahead would not recognize ranges that overlap as a sequence.
    const from = range.from === 0 ? 0 : storedRange(readable, { from: 0, to: range.from }).to;
    const { to } = storedRange(readable, range);
    // The key is left out, because the header of a safetensors file cannot be read from the ciphertext.
    if (from < to) context.readAhead?.observe(content, { from, to }, { key: '' });
    const readPart = (part: ObjectReader['range']) =>
      readPlain(context, readable, { ...part, bucket: path.bucket, hasBegun: part.from > range.from }, { signal });
    yield* paceDownload(context, range, readPart, recover);
  }
  const buffers = read();
  return { info, range, buffers, pieces: buffers, whole: () => undefined, plan: () => planOf(path.bucket, reading) };
}
