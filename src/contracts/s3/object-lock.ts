/** The terms of object lock that all layers share. Source: "Locking objects with Object Lock", Amazon S3 User Guide. */

/** Records store a mode as its index, so the order is frozen. */
export const retentionModes = ['GOVERNANCE', 'COMPLIANCE'] as const;

export type RetentionMode = (typeof retentionModes)[number];

export type Retention = { readonly mode: RetentionMode; readonly untilMs: number };

/** The protection of one version. `hasLegalHold` is undefined if a hold was never set or released. */
export type VersionLock = {
  readonly retention?: Retention | undefined;
  readonly hasLegalHold?: boolean | undefined;
};

/** The retention of new versions that have none of their own. It has either `days` or `years`. */
export type DefaultRetention = {
  readonly mode: RetentionMode;
  readonly days?: number | undefined;
  readonly years?: number | undefined;
};

/** The setting of a bucket that has object lock. */
export type ObjectLockSetting = { readonly defaultRetention?: DefaultRetention | undefined };
