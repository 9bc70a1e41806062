/** Records the clients' requests and results. judge.ts decides at the end of a run whether the promises allow them. */

import type { BucketReplicationStatus } from '../../../src/contracts/admin/replication-status.ts';
import type { Operation } from '../../store/linearizability/checker.ts';
import { Decks } from '../clients/deck.ts';
import type { Tenant } from '../clients/endpoints.ts';
import type { Finding } from '../timeline.ts';
import type { FullSystemDisk } from './exits.ts';
import type { Excuse } from './limits.ts';

/** `returnedMs` is Infinity unless the request has succeeded. Such a request may take effect at any time. */
export type Span = {
  readonly calledMs: number;
  returnedMs: number;
  /** Set if a writer of a multi-primary bucket serves the request itself, without the home. */
  isOrdinary?: boolean;
};

/** A request that was sent to `site`. */
export type Request = Span & { readonly bucket: string; readonly key?: string; readonly site: string };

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
  etag?: string | undefined;
  /** The store has said that it did not write the object. */
  isRefused?: boolean;
  /** The name of the tenant's repository that has the file. */
  readonly repository?: string;
  /** The headers of the write that every read must return. */
  headers?: Readonly<Record<string, string>>;
  /** The value of its only tag, unless tags are among the `changes`. */
  tag?: string | undefined;
  /** The headers that show its object lock, and the requests that have set it. */
  lock?: { readonly headers: Readonly<Record<string, string>>; readonly request: Request };
  /** Whether it is encrypted with a key of the tenant, as SSE-C. */
  readonly hasOwnKey?: boolean;
};

/** A save that has begun. */
export type SavedCheckpoint = {
  readonly step: number;
  readonly shards: readonly StoredObject[];
  /** Set if a commit was sent and not refused. Until it is acknowledged, its key is only that of its folder. */
  commit?: StoredObject | undefined;
};

/** A read that had to see all writes and deletes that were acknowledged before `asOfMs`. */
export type Read = {
  readonly asOfMs: number;
  readonly returnedMs: number;
  /** The site whose copy was read. For an edge or a target, it is the site that feeds them. */
  readonly site: string;
  /** An `assurance` tests a claim such as a watermark. The `audit` reads everything at the end. */
  readonly kind: 'client' | 'assurance' | 'audit';
  /** Set if the claim being tested is the state of a link, and not its watermark. */
  readonly isAboutState?: boolean;
  /** Completes the sentence "It is missing …". */
  readonly where: string;
};

export type Sighting = Read & { readonly object: StoredObject; readonly isPresent: boolean };

/** An unconditional write of something that clients in all sites overwrite. Without a value, it is a delete. */
export type Change = Request & { readonly key: string; readonly value: string | undefined };

/** A read of a key that clients overwrite. With `onlyFrom`, it had to see only the changes sent to that site. */
export type Look = Read & Pick<Change, 'bucket' | 'key' | 'value'> & { readonly onlyFrom?: string | undefined };

/** A finding, unless a limit allows the store to forget one of these requests. */
export type Breach = Finding & { readonly reliesOn: readonly Request[] };

/** An open multipart upload whose only part has been uploaded. */
export type OpenUpload = {
  readonly object: StoredObject;
  readonly id: string;
  readonly etag: string;
  readonly part: Request;
};

export type Revocation = { readonly key: Tenant; readonly how: string; readonly request: Request };

/** A site's latest report on its copy of a bucket. The home and the writers have not changed since `sinceMs`. */
export type Roles = { readonly view: BucketReplicationStatus; readonly atMs: number; readonly sinceMs: number };

export type RegisterOperation = Operation & { readonly bucket: string; readonly key: string; readonly site: string };

/** A time during which a client was certain to hold the bucket's lock. */
export type Tenure = {
  readonly bucket: string;
  readonly site: string;
  readonly token: number;
  readonly askedMs: number;
  readonly fromMs: number;
  toMs: number;
};

export class History {
  /** The choices that the clients have yet to make. */
  readonly decks = new Decks();
  readonly objects: StoredObject[] = [];
  readonly checkpoints: SavedCheckpoint[] = [];
  readonly sightings: Sighting[] = [];
  readonly changes: Change[] = [];
  readonly looks: Look[] = [];
  /** The contents that were written to keys with changes. The value of such a change is the label. */
  readonly versions: StoredObject[] = [];
  /** Each entry has the writes of one key by sites that certainly did not know of each other's change. */
  readonly conflicts: (readonly StoredObject[])[] = [];
  readonly uploads: OpenUpload[] = [];
  readonly revocations: Revocation[] = [];
  readonly breaches: Breach[] = [];
  readonly registers: RegisterOperation[] = [];
  readonly tenures: Tenure[] = [];
  readonly excuses: Excuse[] = [];
  /** The ids of the snapshots whose packs were damaged, each with the time by which a new backup had followed. */
  readonly damagedSnapshots = new Map<string, number>();
  readonly fullSystemDisks: FullSystemDisk[] = [];
  /** The roles by `BUCKET SITE`. */
  readonly roles = new Map<string, Roles>();
  /** At `atMs`, the site had every change of the bucket from before `completeMs`. */
  readonly arrivals: { bucket: string; site: string; atMs: number; completeMs: number }[] = [];
  /** At `atMs`, the site said that it was connected to these others, and had no trouble copying access keys. */
  readonly contacts: { site: string; atMs: number; peers: readonly string[] }[] = [];
  /** For each machine of the edge, the time of the newest write that its view has shown. */
  readonly edgeViewMs = new Map<string, number>();
  /** When an object was last read to test a watermark; see assurances.ts. */
  readonly assuredMs = new Map<string, number>();
  /** For each node that does not run, the time at which a check first noticed that. */
  readonly stoppedMs = new Map<string, number>();
  /** The buckets that have been multi-primary at some time. */
  readonly multiPrimary = new Set<string>();
  /** The dropped copies that the operator has made independent, as `BUCKET SITE`. Clients leave them alone. */
  readonly independent = new Set<string>();

  isIndependent(bucket: string, site: string): boolean {
    return this.independent.has(`${bucket} ${site}`);
  }
}
