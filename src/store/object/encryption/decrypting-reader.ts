/** Serves a GET of an encrypted object. */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { VersionRecord } from '../../catalog/records/version.ts';
import { paceDownload } from '../content/pace-download.ts';
import type { ObjectContext } from '../context.ts';
import type { ObjectPath, ObjectReader } from '../store.ts';
import { readableOf, readPlain, storedRange } from './read-plain.ts';

/** `key` is the content key. */
type Reading = CallOptions &
  Pick<ObjectReader, 'info' | 'range'> & { readonly record: VersionRecord; readonly key: Uint8Array };

/** This reader never offers file ranges, because files hold the ciphertext. */
export function decryptingReader(context: ObjectContext, path: ObjectPath, reading: Reading): ObjectReader {
  const { info, range, record, key, signal } = reading;
  const readable = readableOf(record, key);
  async function* read() {
    const content = { ...record, bytes: storedRange(readable, { from: 0, to: record.bytes }).to };
    // Chunks widen each range, and read-ahead would not recognize ranges that overlap as a sequence.
    const from = range.from === 0 ? 0 : storedRange(readable, { from: 0, to: range.from }).to;
    const { to } = storedRange(readable, range);
    // The key is left out, because the header of a safetensors file cannot be read from the ciphertext.
    if (from < to) context.readAhead?.observe(content, { from, to }, { key: '' });
    yield* paceDownload(context, range, (part) =>
      readPlain(context, readable, { ...part, bucket: path.bucket, hasBegun: part.from > range.from }, { signal }),
    );
  }
  const buffers = read();
  return { info, range, buffers, pieces: buffers, whole: () => undefined };
}
