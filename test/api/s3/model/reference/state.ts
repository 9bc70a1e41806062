/** The state of the model: buckets, versions and uploads. */
import type { ServerValue } from '../answer.ts';
import type { EtagPick, Place, VersionPick } from '../operations.ts';

export type Etag = ServerValue | string;
export type VersionId = ServerValue | 'null';
export type Tags = Readonly<Record<string, string>>;
export type Checksum = {
  readonly kind: 'CRC32' | 'CRC64NVME';
  readonly text: string;
  readonly type: 'FULL_OBJECT' | 'COMPOSITE';
};
type Headers = { readonly colour: string | undefined; readonly type: string | undefined };

export type Content = {
  readonly bytes: Uint8Array;
  readonly etag: Etag;
  readonly checksum: Checksum | undefined;
  /** Empty for an object that was uploaded in one request. */
  readonly partBytes: readonly number[];
  /** Of each part, where `checksum` is composite. */
  readonly partChecksums: readonly string[];
  /** Set for a part whose CRC64NVME the store knows, although it does not show it. */
  readonly hasHiddenCrc64?: boolean;
};

export type Version = {
  readonly id: VersionId;
  /** The marker at which a listing of versions continues, which is never `null` in a bucket with versioning. */
  readonly marker: ServerValue;
  readonly key: string;
  /** Undefined for a delete marker. */
  readonly content: Content | undefined;
  readonly headers: Headers;
  tags: Tags;
  /** Default retention has the year 0, because it ends before all others. */
  retention?: { readonly mode: string; readonly year: number } | undefined;
  legalHold?: string;
  /** Whether its tags or its lock were set after the write. */
  wasChanged?: boolean;
};

export type Stored = Version & { readonly content: Content };

export type Bucket = {
  status: 'Enabled' | 'Suspended' | undefined;
  readonly md5Etags: boolean;
  readonly hasQuota: boolean;
  objectLock?: { readonly defaultMode: string | undefined };
  readonly isEncrypted: boolean | undefined;
  /** Newest first. */
  readonly versions: Map<string, Version[]>;
};

export type Part = { readonly number: number; readonly content: Content };
export type NamedPart = { readonly number: number; readonly etag: Etag; readonly checksum: string | undefined };

export type Upload = Place & {
  readonly id: ServerValue;
  readonly home: Bucket;
  readonly headers: Headers;
  readonly tags: Tags;
  readonly hasChecksum: boolean;
  readonly parts: Map<number, Part>;
  state: 'open' | 'aborted' | { readonly named: readonly NamedPart[]; readonly version: Stored };
};

export class State {
  readonly buckets = new Map<string, Bucket>();
  /** All uploads that were ever created. */
  readonly uploads: Upload[] = [];
  #number = 0;
  readonly #made = new Map<string, VersionId[]>();

  /** Used to name values that the server creates. */
  nextNumber(): number {
    this.#number += 1;
    return this.#number;
  }

  bucket(name: string): Bucket | undefined {
    return this.buckets.get(name);
  }

  versionsOf({ bucket, key }: Place): readonly Version[] {
    return this.bucket(bucket)?.versions.get(key) ?? [];
  }

  /** The current version, unless it is a delete marker. */
  current(place: Place): Stored | undefined {
    const [newest] = this.versionsOf(place);
    return newest && isStored(newest) ? newest : undefined;
  }

  remember({ bucket, key }: Place, id: VersionId): void {
    const place = `${bucket}/${key}`;
    const made = this.#made.get(place) ?? [];
    if (!made.includes(id)) this.#made.set(place, [...made, id]);
  }

  /** One for each version id that the key ever had. */
  picksOf({ bucket, key }: Place): readonly number[] {
    return [...(this.#made.get(`${bucket}/${key}`) ?? []).keys()];
  }

  /** The version id to send for this pick. */
  pickVersion({ bucket, key }: Place, pick: VersionPick | undefined): ServerValue | string | undefined {
    if (pick === undefined || pick === 'null') return pick;
    if (pick === 'malformed') return 'x';
    const made = this.#made.get(`${bucket}/${key}`) ?? [];
    return pick === 'unknown' || made.length === 0 ? '00000000000000010000' : made[pick % made.length];
  }

  pickEtag(place: Place, pick: EtagPick): Etag {
    if (pick === '*') return pick;
    return (pick === 'current' ? this.current(place)?.content.etag : undefined) ?? otherEtag;
  }

  pickUpload(at: number): Upload | undefined {
    return this.uploads[this.uploads.length - 1 - (at % Math.max(1, this.uploads.length))];
  }
}

/** An ETag that no object has. */
export const otherEtag = '0'.repeat(32);

export function isStored(version: Version): version is Stored {
  return version.content !== undefined;
}

export function isRetained({ retention }: Version, bypasses: boolean): boolean {
  return retention !== undefined && !(bypasses && retention.mode === 'GOVERNANCE');
}
