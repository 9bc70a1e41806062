/** The changes that a site has decided for the members of its own etcd. See managed-etcd/members/coordinator.ts. */
import { defineRecord, listField, optional, type RecordOf, required, textField, uintField } from '../codec.ts';

const fields = {
  /** Increases with every commit, so that a decision which rests on an older record cannot be committed. */
  count: required(1, uintField),
  /** The ids of members that must be removed. Invariant: an id stays here for as long as etcd lists it. */
  removing: required(2, listField(textField)),
  /** The id of the member that may defragment its file. Its node clears this field afterwards. */
  defragmenting: optional(3, textField),
  /** The nodes that an operator has drained or replaced, by their ids in the site record. */
  leaving: required(4, listField(textField)),
};

export type MemberChanges = RecordOf<typeof fields>;
export const memberChangesCodec = defineRecord('member changes', 1, fields);
