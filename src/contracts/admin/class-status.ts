/** A placement class that holds data: its redundancy, its space, and what may still fail. */
export type ClassStatus = {
  readonly classId: number;
  /** Such as `4+2`, `8+3 on hdd` or `3 copies`. */
  readonly name: string;
  /** The erasure code, such as `4+2`. A class has either this field or `copies`. */
  readonly erasure?: string | undefined;
  readonly copies?: number | undefined;
  /** The placement rule of copies, the kind of disks of a code, or `any`. */
  readonly placement: string;
  /** The buckets that have data in the class, including those that are leaving it. */
  readonly buckets: readonly string[];
  /** The bytes on disk for each byte of a large object. */
  readonly spaceFactor: number;
  /**
   * The bytes of all copies or fragments on the volumes that answer, including garbage. It is measured only while the
   * store has a coded bucket, and is an estimate above a few thousand blocks.
   */
  readonly storedBytes?: number | undefined;
  /** How many more bytes of large objects fit before the first volume is full. All classes share that space. */
  readonly usableBytes: number;
  /**
   * How many more disks, or nodes of a site, may fail now so that all data stays readable. It is -1 if some may be
   * unreadable already, and never promises more than the journals, or for nodes the database, survive.
   */
  readonly survives: { readonly volumes: number; readonly nodes?: number | undefined };
  /** The blocks that wait for a copy or a fragment, such as those that were written while a node was down. */
  readonly incompleteBlocks: number;
  /** Says what may still fail, in sentences. */
  readonly summary: string;
};
