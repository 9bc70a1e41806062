/**
 * The checksum of a record. SQLite and etcd do not verify what they read from their files, and PostgreSQL does so only
 * if it was set up to. Every driver therefore stores a value followed by four bytes: the big-endian CRC-32C of the key
 * and the value. The CRC starts from the key's length, so that no byte can move from the key to the value unnoticed.
 * A driver that knows the revision of a record before it writes the record includes the revision as well.
 */
import { hex } from '../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { crc32c } from '../../base/hash/hash.ts';
import { earlierFormatError } from '../../contracts/storage/format-level.ts';

export const checksumBytes = 4;
/** An operator needs the whole key to repair the record. Only a damaged key is longer than this. */
const maxShownKeyBytes = 2048;

/** A driver refuses a database without checksums with this error, before it writes anything. */
export function uncheckedError(what: string): CopysetError {
  return earlierFormatError(what, { layout: 'unchecked' });
}

export function isUncheckedError(error: unknown): boolean {
  return isCopysetError(error, 'format.unknown_version') && error.details.layout === 'unchecked';
}

function checksumOf(key: Uint8Array, value: Uint8Array, revision: number): number {
  return (crc32c(value, crc32c(key, key.byteLength)) ^ revision ^ Math.floor(revision / 2 ** 32)) >>> 0;
}

/** Returns the checksum at the end of a stored value, without verifying it. */
export function checksumIn(stored: Uint8Array): number {
  let checksum = 0;
  for (let at = stored.length - checksumBytes; at < stored.length; at++) checksum = checksum * 256 + (stored[at] ?? 0);
  return checksum;
}

/** Returns the bytes that a driver stores for the value. */
export function withChecksum(key: Uint8Array, value: Uint8Array, revision = 0): Uint8Array {
  const stored = Buffer.allocUnsafe(value.byteLength + checksumBytes);
  stored.set(value);
  stored.writeUInt32BE(checksumOf(key, value, revision), value.byteLength);
  return stored;
}

/** Returns the value, which shares the memory of `stored`. Throws `catalog.damaged` if the checksum is wrong. */
export function verifiedValue(key: Uint8Array, stored: Uint8Array, revision = 0): Uint8Array {
  const length = stored.byteLength - checksumBytes;
  const value = stored.subarray(0, length);
  if (length >= 0 && checksumIn(stored) === checksumOf(key, value, revision)) return value;
  const shown = hex(key.subarray(0, maxShownKeyBytes));
  throw new CopysetError('catalog.damaged', `the catalog's record with the key ${shown} fails its checksum`);
}

/** Returns the key that differs in one bit and fits the checksum, if there is one. This takes a checksum per bit. */
export function keyBeforeFlip(key: Uint8Array, stored: Uint8Array): Uint8Array | undefined {
  const value = stored.subarray(0, -checksumBytes);
  for (const [at, byte] of key.subarray(0, maxShownKeyBytes).entries()) {
    for (let bit = 0; bit < 8; bit++) {
      const candidate = key.with(at, byte ^ (1 << bit));
      if (checksumOf(candidate, value, 0) === checksumIn(stored)) return candidate;
    }
  }
  return undefined;
}
