/** The result of one check of `copyset doctor`. */
export type Diagnosis = {
  /** What was checked, for example `clock`, `disks` or `port`. */
  readonly check: string;
  /** A `problem` means that the store does not work or can lose data. A `warning` is not urgent. */
  readonly state: 'ok' | 'warning' | 'problem';
  readonly message: string;
  /** The code of a problem or warning that `status` reports too. */
  readonly code?: string;
  /** How to fix the problem or warning. */
  readonly fix?: string;
};
