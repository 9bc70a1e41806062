/** The members of a fleet, which is one edge on many machines. docs/design/edges.md explains the design. */
import type { CallOptions } from '../../../base/async/abort.ts';
import {
  defineRecord,
  flagField,
  keyOf,
  listField,
  optional,
  type RecordOf,
  rangeOf,
  recordField,
  required,
  textField,
  textKey,
  uintField,
} from '../../../store/catalog/codec.ts';
import { collectRecords, type KeyRange } from '../../../store/catalog/stored.ts';
import type { Kv } from '../../../store/kv/kv.ts';
import { edgeReportCodec } from './reports.ts';

export const maxMembers = 512;

const infoFields = {
  /** The name of the machine: up to 253 letters, digits, dots, dashes and underscores. */
  name: required(1, textField),
  /** The IP address and port at which the other members call it, such as `10.0.0.7:7904` or `[fd00::7]:7904`. */
  address: required(2, textField),
  /** The `digest` of the list of members that it uses. */
  listDigest: optional(3, textField),
  /** The members that it skips because they do not answer. The site keeps the first eight names of each list. */
  unreachable: required(4, listField(textField)),
  /** The members that it skips because they have sent wrong bytes. */
  sentWrongBytes: required(5, listField(textField)),
  /** The members that have not answered its last probe. `unreachable` also has those that are merely slow. */
  missedProbe: optional(6, listField(textField)),
};

/** What a member says about itself. Anybody who has the edge's token can say it. */
export type MemberInfo = RecordOf<typeof infoFields>;
export const memberInfoField = recordField(defineRecord('info of a member', 1, infoFields));

const fields = {
  info: required(1, memberInfoField),
  report: required(2, recordField(edgeReportCodec)),
  /** The site has heard from other members for 30 seconds since this report. */
  isSilent: required(3, flagField),
  /** The addresses that the name has left in quick succession, and when it left the last one. */
  formerAddresses: required(4, listField(textField)),
  movedAtMs: optional(5, uintField),
};

export type MemberRecord = RecordOf<typeof fields>;
export const memberCodec = defineRecord('member of a fleet', 1, fields);

export function memberKey(edgeId: string, name: string): Uint8Array {
  return keyOf('edge', textKey(`m${edgeId}/${name}`));
}

export function membersOf(edgeId: string): KeyRange {
  return rangeOf('edge', textKey(`m${edgeId}/`));
}

/** Returns the members of an edge, sorted by name. An edge on a single machine has none. */
export function readMembers(kv: Kv, edgeId: string, options: CallOptions): Promise<MemberRecord[]> {
  return collectRecords(kv, memberCodec, membersOf(edgeId), options);
}

/** Returns the ids of the edges that have members. */
export async function findFleets(kv: Kv, options: CallOptions): Promise<string[]> {
  const all = rangeOf('edge', textKey('m'));
  const ids: string[] = [];
  for (let { from } = all; ;) {
    const [first] = (await kv.range({ from, to: all.to, limit: 1 }, options)).entries;
    if (first === undefined) return ids;
    const [id = ''] = Buffer.from(first.key.subarray(all.from.byteLength)).toString().split('/');
    ids.push(id);
    from = membersOf(id).to;
  }
}
