/** The part of the admin API that says where the objects under a prefix are. The guarantees of contract.ts apply. */
import type { CallOptions } from '../../base/async/abort.ts';

/** Bytes by the name of a node, zone or site. A byte counts once for each name, however many copies it has there. */
export type BytesByName = Readonly<Record<string, number>>;

/**
 * The current version of an object. The bytes on nodes and in zones follow from the layout, so no disk is asked. Copies
 * that wait for repair count. Copies on offline volumes, in S3 or HDFS, or on their way to a new volume do not.
 */
export type LocatedObject = {
  readonly key: string;
  readonly bytes: number;
  readonly nodes: BytesByName;
  readonly zones: BytesByName;
  /** The sites that are known to have this version. Empty unless the bucket is replicated. */
  readonly sites: readonly string[];
};

/** A node that is up. A store on one machine has a single one. */
export type ServingNode = {
  readonly name: string;
  /** The name under which schedulers know the node's machine, if the node's configuration has one. */
  readonly machine?: string | undefined;
  readonly zone?: string | undefined;
  /** The URL of its S3 API. */
  readonly endpoint: string;
};

/** An operator has pinned all blocks of the objects below the prefix on these members of a fleet. */
export type WarmedPrefix = { readonly prefix: string; readonly machines: readonly string[] };

export type LocatedPage = {
  /** In the order of their keys. Only the last page can be empty. */
  readonly objects: readonly LocatedObject[];
  /** The value of `after` for the next page. Undefined on the last page. */
  readonly next?: string | undefined;
  readonly nodes: readonly ServingNode[];
  /** The sites about which this site knows which objects they have. A replica knows only the home and itself. */
  readonly sites: readonly string[];
  /** The pins that cover objects of this page. */
  readonly warmed: readonly WarmedPrefix[];
};

export const maxPageVersions = 1_000;

export type LocateQuery = {
  readonly bucket: string;
  readonly prefix: string;
  readonly after?: string | undefined;
  /**
   * The most versions to read, by default `maxPageVersions`. Old versions and delete markers count too, but a page goes
   * on until it has one object.
   */
  readonly limit?: number | undefined;
};

export type LocalityService = {
  /**
   * Returns one page of this site's copy of the bucket. The work for a page is limited, so an object of more than 4,096
   * blocks is estimated from its first ones. Rejects with `precondition_failed` while this site's replica is
   * incomplete.
   */
  locateObjects(input: LocateQuery, options?: CallOptions): Promise<LocatedPage>;
};
