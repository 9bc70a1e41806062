/** Reads and writes the record in records/member-changes.ts. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Commit, Expectation, Kv } from '../kv/kv.ts';
import { memberChangesKey as key } from './records/lease.ts';
import { type MemberChanges, memberChangesCodec } from './records/member-changes.ts';
import { asRead, readRecord, transact } from './stored.ts';

export type ReadChanges = {
  readonly changes: MemberChanges;
  /** Returns a commit of these fields that fails if anybody has written the record since it was read. */
  readonly commitOf: (fields: Partial<MemberChanges>, alsoExpected?: readonly Expectation[]) => Commit;
};

export async function readMemberChanges(kv: Pick<Kv, 'get'>, call: CallOptions = {}): Promise<ReadChanges> {
  const stored = await readRecord(kv, memberChangesCodec, key, call);
  const changes = stored?.record ?? { count: 0, removing: [], leaving: [] };
  return {
    changes,
    commitOf: (fields, alsoExpected = []) => ({
      expect: [asRead(key, stored), ...alsoExpected],
      put: [{ key, value: memberChangesCodec.encode({ ...changes, ...fields, count: changes.count + 1 }) }],
      // An etcd that is full can be defragmented only after such a commit.
      isEssential: true,
    }),
  };
}

/** `change` runs again if another process has written the record meanwhile. */
export function updateMemberChanges(
  kv: Kv,
  change: (changes: MemberChanges) => Partial<MemberChanges>,
  call: CallOptions = {},
): Promise<void> {
  const attempt = async () => {
    const read = await readMemberChanges(kv, call);
    return { commit: read.commitOf(change(read.changes)), value: undefined };
  };
  return transact(kv, attempt, call);
}
