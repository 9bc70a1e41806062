/**
 * Evaluates commits for the embedded drivers. The expectations of a commit are checked in order, and then its effects
 * are applied under the next revision. Each commit sees the state that the previous one left. The driver provides that
 * state and must hide it from readers until the batch is accepted.
 */
import { equalBytes, shortLivedCopy } from '../../base/bytes.ts';
import type { Change, Commit, CommitResult, Expectation, Put, Revision } from './kv.ts';

export type MutableState = {
  value(key: Uint8Array): Uint8Array | undefined;
  /** Whether [from, to) contains a key. */
  hasAny(from: Uint8Array, to: Uint8Array): boolean;
  put(put: Put, revision: Revision): void;
  /** Returns false if the key did not exist. */
  delete(key: Uint8Array): boolean;
};

export type Evaluation = { readonly results: readonly CommitResult[]; readonly changes: readonly Change[] };

/** Evaluates the commits in order; `newest` is the revision before the first one. Revisions have no gaps. */
export function evaluate(state: MutableState, commits: readonly Commit[], newest: Revision): Evaluation {
  const results: CommitResult[] = [];
  const changes: Change[] = [];
  for (const commit of commits) {
    const failed = (commit.expect ?? []).findIndex((expectation) => !holds(state, expectation));
    if (failed >= 0) {
      results.push({ committed: false, failed });
      continue;
    }
    const change = applyCommit(state, commit, newest + changes.length + 1);
    if (change !== undefined) changes.push(change);
    results.push({ committed: true, revision: newest + changes.length });
  }
  return { results, changes };
}

/** Applies changes again, each under its original revision. */
export function replay(state: MutableState, changes: readonly Change[]): void {
  for (const { revision, puts, deletes } of changes) {
    for (const put of puts) state.put(put, revision);
    for (const key of deletes) state.delete(key);
  }
}

function holds(state: MutableState, expectation: Expectation): boolean {
  if (expectation.kind === 'empty-range') return !state.hasAny(expectation.from, expectation.to);
  const value = state.value(expectation.key);
  if (expectation.kind === 'absent') return value === undefined;
  return value !== undefined && equalBytes(value, expectation.value);
}

/** Applies the commit and returns a copy of what it changed; undefined if nothing changed. */
function applyCommit(state: MutableState, commit: Commit, revision: Revision): Change | undefined {
  const puts = (commit.put ?? []).map(({ key, value }) => ({ key: shortLivedCopy(key), value: shortLivedCopy(value) }));
  for (const put of puts) state.put(put, revision);
  const deletes = (commit.delete ?? []).filter((key) => state.delete(key)).map((key) => shortLivedCopy(key));
  return puts.length + deletes.length === 0 ? undefined : { revision, puts, deletes };
}
