/** The request and the reply of `POST /api/TYPE/NAMESPACE/NAME/prune`. The public Hub has no such route. */
import * as v from 'valibot';

export const pruneRequestSchema = v.strictObject({
  /** How many of the newest commits stay. The commits that branches and tags name always stay. */
  keep: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
  dryRun: v.optional(v.boolean(), false),
  /** The ids of the commits that the user has agreed to delete. If this list is given, all others stay. */
  only: v.optional(v.array(v.string())),
});

export type PruneRequest = v.InferOutput<typeof pruneRequestSchema>;

export type PruneResult = {
  /** The newest commit comes first. `bytes` is the size of its files, which other commits may share. */
  removed: { id: string; title: string; createdAt: string; files: number; bytes: number }[];
  /** The number of commits that stay. */
  kept: number;
};
