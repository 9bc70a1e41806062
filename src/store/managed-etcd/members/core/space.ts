/**
 * Decides when etcd's files are defragmented. Compaction frees pages inside a file, but the quota applies to the size
 * of the whole file, and only defragmentation makes that smaller.
 */
import { canSpareVoter, type Facts, type MemberFacts, votersOf } from './facts.ts';

/** These are fractions of the quota. */
const largeFile = 1 / 32;
const nearlyFull = 0.9;
const worthFreeing = 0.05;
/** Defragmenting this much takes about a second, which is well within a node's lease. */
const briefPauseBytes = 128 * 1024 * 1024;
/** A defragmentation that has failed, for example on a full disk, is not repeated sooner. */
const repeatAfterMs = 5 * 60_000;

export function memberToDefragment(facts: Facts): MemberFacts | undefined {
  const { quotaBytes } = facts;
  const voters = votersOf(facts);
  const isDue = ({ fileBytes, usedBytes }: MemberFacts) => {
    if (fileBytes >= nearlyFull * quotaBytes) return fileBytes - usedBytes >= worthFreeing * quotaBytes;
    // With fewer than three voters, the whole site waits for the defragmentation.
    if (voters.length < 3 && usedBytes > briefPauseBytes) return false;
    return fileBytes >= largeFile * quotaBytes && 2 * usedBytes <= fileBytes;
  };
  return voters
    .toSorted((left, right) => Number(left.isLeader) - Number(right.isLeader))
    .find((voter) => isDue(voter) && voter.sinceDefragmentMs >= repeatAfterMs && canSpareVoter(facts, voter));
}
