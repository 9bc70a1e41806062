/** As in S3, an object that is uploaded without a checksum gets a CRC64NVME. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { startChecksum } from '../../../base/checksum.ts';
import type { BucketRecord } from '../../catalog/records/bucket.ts';
import type { ObjectContext } from '../context.ts';
import { type EncryptionInfo, hidesMd5 } from '../encryption/encryption.ts';
import { smallBodyBytes } from './etags.ts';

/**
 * A bucket that has turned MD5 ETags off for speed gets no default checksums either. Nor does an object whose MD5 is
 * hidden, because the checksum would confirm a guess of its content just as well.
 */
export function allowsDefaultChecksum({ md5Etags }: BucketRecord, encryption: EncryptionInfo | undefined): boolean {
  return md5Etags && !hidesMd5(encryption);
}

export type Crc64Hasher = Disposable & {
  /** If this returns a promise, the bytes must stay unchanged until it settles. */
  update(bytes: Uint8Array): Promise<void> | undefined;
  finish(): Promise<Uint8Array>;
};

export async function startCrc64(
  { digestThreads }: ObjectContext,
  declaredBytes: number | undefined,
  options: CallOptions,
): Promise<Crc64Hasher> {
  if (digestThreads === undefined || (declaredBytes ?? Infinity) <= smallBodyBytes) {
    const inline = await startChecksum('crc64nvme');
    const update = (bytes: Uint8Array): undefined => {
      inline.update(bytes);
    };
    return { update, finish: async () => inline.digest(), [Symbol.dispose]: () => undefined };
  }
  const stream = digestThreads.start('crc64nvme');
  return {
    update: (bytes) => stream.update(bytes, options),
    finish: async () => new Uint8Array(Buffer.from(await stream.finish(options), 'hex')),
    [Symbol.dispose]: () => stream[Symbol.dispose](),
  };
}
