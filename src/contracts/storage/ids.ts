/** Identifiers. The types are branded, so that a volume id cannot be passed as a bucket id. */
import { hex } from '../../base/bytes.ts';
import type { Random } from '../../base/random.ts';

declare const brand: unique symbol;
export type Branded<T, Name extends string> = T & { readonly [brand]: Name };

/** Like the other ids, a store id consists of 8 random bytes. It is written as 16 hex digits and stored in binary. */
export type StoreId = Branded<string, 'StoreId'>;
export type VolumeId = Branded<string, 'VolumeId'>;
/** Identifies a server process. Every start of a server creates a new id. */
export type ProcessId = Branded<string, 'ProcessId'>;
/** Identifies a run of a store, from the start of its server to a clean stop (startup/directory/run.ts). */
export type RunId = Branded<string, 'RunId'>;
export type BucketId = Branded<string, 'BucketId'>;
export type UploadId = Branded<string, 'UploadId'>;
export type RequestId = Branded<string, 'RequestId'>;

export const idBytes = 8;

/** The store's account id, which has twelve digits as in AWS. Clients send it as `x-amz-expected-bucket-owner`. */
export function accountIdOf(storeId: StoreId): string {
  return String(BigInt(`0x${storeId}`) % 10n ** 12n).padStart(12, '0');
}

export function newId<Id extends string>(random: Random): Id {
  return hex(random.bytes(idBytes)) as Id;
}

/** The id, or undefined when the text is not 16 lower-case hex digits. */
export function parseId<Id extends string>(text: string): Id | undefined {
  return /^[0-9a-f]{16}$/.test(text) ? (text as Id) : undefined;
}

/** The ids that buckets had when a request was authorized, by their names. */
export type BucketIds = ReadonlyMap<string, BucketId | 'missing'>;

/** A node's number is one byte of every version id that it creates. */
export const maxNodes = 256;
