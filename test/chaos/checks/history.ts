/** What the clients have done and seen. judge.ts decides at the end of a run whether the promises allow it. */
import type { Operation } from '../../store/linearizability/checker.ts';
import type { Excuse } from './limits.ts';

/** `returnedMs` is Infinity unless the request has succeeded. Such a request may take effect at any time. */
export type Span = { readonly calledMs: number; returnedMs: number };

/** An object, or a file of a repository. It is written once and deleted at most once, both through `site`. */
export type StoredObject = {
  readonly tenant: string;
  readonly bucket: string;
  readonly key: string;
  readonly site: string;
  readonly bytes: number;
  /** The content is derived from this text. A copy has that of its source. */
  readonly label: string;
  readonly write: Span;
  deletion?: Span;
  versionId?: string | undefined;
};

/** A checkpoint whose shards were acknowledged, and whose last file was sent. */
export type SavedCheckpoint = {
  readonly step: number;
  readonly shards: readonly StoredObject[];
  readonly lastFile: StoredObject;
};

/** A read that had to see all writes and deletes of the object that were acknowledged before `asOfMs`. */
export type Sighting = {
  readonly object: StoredObject;
  readonly isPresent: boolean;
  readonly asOfMs: number;
  readonly returnedMs: number;
  readonly site: string;
  /** An `assurance` tests a watermark or a backup. The `audit` reads everything at the end. */
  readonly kind: 'client' | 'assurance' | 'audit';
  readonly isAtTarget?: boolean;
  /** Completes the sentence "It is missing …". */
  readonly where: string;
};

export type RegisterOperation = Operation & { readonly bucket: string; readonly key: string; readonly site: string };

/** A time during which a client was certain to hold the bucket's lock. */
export type Tenure = { readonly bucket: string; readonly site: string; readonly fromMs: number; readonly toMs: number };

export class History {
  readonly objects: StoredObject[] = [];
  readonly checkpoints: SavedCheckpoint[] = [];
  readonly sightings: Sighting[] = [];
  readonly registers: RegisterOperation[] = [];
  readonly tenures: Tenure[] = [];
  readonly excuses: Excuse[] = [];
  /** The sites that are known to have hosted the target (see assurances.ts), and the last checked watermark. */
  readonly target = { hostingSites: new Set<string>(), watermarkMs: 0 };
  /** The buckets that have been multi-primary at some time. */
  readonly multiPrimary = new Set<string>();
  /** The dropped copies that the operator has made independent, as `BUCKET SITE`. Clients leave them alone. */
  readonly independent = new Set<string>();

  isIndependent(bucket: string, site: string): boolean {
    return this.independent.has(`${bucket} ${site}`);
  }
}
