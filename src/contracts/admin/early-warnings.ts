/** With these types, `status` describes trouble that has not caused a failure yet. */

/** A disk or a node whose calls have been much slower than those of comparable ones for a long time. */
export type SlowPart = {
  /** The id of the slow volume. Undefined if the whole node is slow. */
  readonly volume?: string | undefined;
  /** Undefined for a store on one machine. */
  readonly node?: string | undefined;
  readonly operation: 'read' | 'write';
  /** The size and the duration of the median call. */
  readonly bytes: number;
  readonly ms: number;
  /** How long such a call takes on comparable disks or nodes. */
  readonly peersMs: number;
  /** For how long it has been slow. */
  readonly forMs: number;
  /** The nodes that have measured this. Empty for a store on one machine. */
  readonly seenBy: readonly string[];
};

/** The errors of a disk in the last 30 days, counted since its node started. */
export type DiskErrorStatus = {
  readonly volume: string;
  /** The number of blocks that were corrupt, or could not be read or written. */
  readonly errors: number;
  /** How many separate incidents these errors belong to. */
  readonly incidents: number;
  /** `growing`: the disk is failing. `drained`: the store is draining it for that reason, or has done so. */
  readonly state: 'isolated' | 'growing' | 'drained';
  /** Why a disk whose errors are growing is not drained. */
  readonly obstacle?: string | undefined;
};

export type SpaceForecast = {
  /** The length of the history that the forecast is based on. */
  readonly historyMs: number;
  /** The growth of the data, including all its copies. It is negative if the data shrinks. */
  readonly bytesPerDay: number;
  /** The volume that will be full first, and when. Undefined if no volume is filling up. */
  readonly firstFull?: { readonly volume: string; readonly inMs: number } | undefined;
};

export type EarlyWarnings = {
  readonly slow: readonly SlowPart[];
  /** Only the disks that have errors. */
  readonly diskErrors: readonly DiskErrorStatus[];
  /** Undefined until growth has been measured for an hour. */
  readonly forecast: SpaceForecast | undefined;
};

/** Each process makes its own observations, and nodes send them to each other. */
export type Observations = {
  readonly slow: readonly Omit<SlowPart, 'seenBy'>[];
  readonly diskErrors: readonly DiskErrorStatus[];
};
