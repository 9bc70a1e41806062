/** The part of `status` about checkpoint rules. */

/** What the last pass has left in a bucket. Only the bucket's home reports it. */
export type CheckpointStatus = {
  readonly bucket: string;
  readonly runs: number;
  readonly checkpoints: number;
  /** The checkpoints that will be deleted when their grace period ends. */
  readonly dueCheckpoints: number;
  /** The runs with a finding other than `crowded`, including those that `findings` omits. */
  readonly troubledRuns: number;
  /** The list has at most five findings of each kind. */
  readonly findings: readonly {
    /**
     * `failed`: the rule could not be applied. `resume`: `checkpoint latest` would refuse or warn. `stuck`: the run has
     * more than twice `keep` checkpoints, because the newer ones cannot replace the older ones. `crowded`: it has that
     * many only if those count that are tagged, locked or in their grace period.
     */
    readonly kind: 'failed' | 'resume' | 'stuck' | 'crowded';
    /** The URL of the run. */
    readonly run: string;
    /** A text for people, with the error or the reasons. */
    readonly detail: string;
  }[];
};
