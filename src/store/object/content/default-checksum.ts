/** As in S3, an object that is uploaded without a checksum gets a CRC64NVME. */
import type { BucketRecord } from '../../catalog/records/bucket.ts';
import { type EncryptionInfo, hidesMd5 } from '../encryption/encryption.ts';

/**
 * A bucket that has turned MD5 ETags off for speed gets no default checksums either. Nor does an object whose MD5 is
 * hidden, because the checksum would confirm a guess of its content just as well.
 */
export function allowsDefaultChecksum({ md5Etags }: BucketRecord, encryption: EncryptionInfo | undefined): boolean {
  return md5Etags && !hidesMd5(encryption);
}
