/** The settings that some seeds give to the tenants: a rule for the checkpoints of alice, and limits for bob. */

/** The operator may raise `keep`, but never lowers it. */
export const checkpointRule = { run: 'alice/run/', keep: 3, every: 20 };

/** Returns the arguments of `copyset checkpoint rule`. They need no quotes in a shell. */
export function ruleArguments(bucket: string, keep = checkpointRule.keep): string {
  const { run, every } = checkpointRule;
  return `s3://${bucket}/${run} --keep ${keep} --every ${every} --grace 2s`;
}

/** The operator may lower `requests`, but never raises it. */
export const limitedTeam = { name: 'bob', requests: 8 };

/** The key in the key ring that tenants name for SSE-KMS. */
export const namedKey = 'tenants';
