/**
 * Maps a record of a level up to 6 to level 11. These levels only added to each other, and a store raised its level
 * only when it used an addition. So one step reads them all.
 */

import { concatBytes, utf8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { ByteWriter, decodeVarint } from '../../../base/streams/byte-stream.ts';
import type { Put } from '../../kv/kv.ts';
import { withoutRepeatedNames, withRenamedActions } from './policies.ts';
import { type Change, eachItem, editing, editingIfAny, Fields, itemsOf, startsWith, textOf, uint } from './tags.ts';

/** An edge named its buckets, and now has their ids. derive.ts replaces this id, which no bucket has. */
export const unknownBucketId = '0000000000000000';

/** Version 2 kept still older programs away from encrypted and locked objects. The fields were the same. */
function resetVersion(fields: Fields): void {
  if (fields.version > 2) throw new CopysetError('format.unknown_version', `it has version ${fields.version}`);
  fields.version = 1;
}

/** Turns a list of numbers into runs in which each number exceeds the previous one by `step`. */
function toRuns(step: number): Change {
  return (list) => {
    const numbers = itemsOf(list).map(decodeVarint);
    const writer = new ByteWriter();
    let length = 1;
    for (const [at, number] of numbers.entries()) {
      if (numbers[at + 1] === number + step) length++;
      else {
        writer.varint(number - step * (length - 1)).varint(length);
        length = 1;
      }
    }
    return writer.finish();
  };
}

/** The numbers of the parts were a list in tag 8. */
const encryption = editing((fields) => {
  fields.change(8, toRuns(1));
  fields.rename(8, 9);
});

/** The sizes of the parts were a list in tag 14. */
const version = editingIfAny([14, 40], (fields) => {
  resetVersion(fields);
  fields.change(14, toRuns(0));
  fields.rename(14, 35);
  fields.change(40, encryption);
});

const upload = editing((fields) => {
  resetVersion(fields);
  fields.change(40, encryption);
});

const finishedUpload = editing((fields) => {
  fields.change(6, version);
  fields.change(7, upload);
});

/** A position had no running total of the log's bytes. Only differences count, so the old batches count as empty. */
const position = editing((fields) => fields.set(6, uint(0)));

const sites = editing((fields) => {
  fields.change(14, position);
  // Tag 25 marked a replaced home that was left out. It is an incomplete replica, and the next contact drops it.
  fields.delete(25);
  // A dropped copy (26) also had a hold (21), which kept it read-only for still older programs.
  if (fields.get(26) !== undefined) fields.delete(21);
});

const bucket = editing((fields) => {
  resetVersion(fields);
  // The byte 2 turned MD5 ETags off, and 0 meant on.
  fields.change(7, ([byte]) => uint(byte === 2 ? 0 : 1));
  fields.change(10, (policy) => utf8(withoutRepeatedNames(textOf(policy))));
  fields.change(19, sites);
});

const renamedActions = {
  'admin:listHubOwners': 'admin:listHubNamespaces',
  'admin:setHubOwners': 'admin:setHubNamespaces',
};

const accessKey = editing((fields) =>
  fields.change(5, (policy) => utf8(withRenamedActions(withoutRepeatedNames(textOf(policy)), renamedActions))),
);

const loggedChange = editing((fields) => {
  fields.change(1, version);
  fields.change(3, bucket);
});

const logBatch = editing((fields) => {
  fields.change(1, position);
  fields.change(4, eachItem(loggedChange));
});

const logHead = editing((fields) => {
  fields.change(2, position);
  fields.change(3, position);
});

const scan = editing((fields) => fields.change(3, position));

const link = editing((fields) => {
  // Programs that did not know the end of the partly applied batch (6) kept it while they followed the log.
  const [applied, endOfNext] = [2, 6].map((tag) => fields.get(tag)).map((bytes) => bytes && new Fields(bytes).uint(1));
  if (fields.uint(3) === 0 || applied === undefined || endOfNext !== applied + 1) fields.delete(6);
  fields.change(2, position);
  fields.change(4, scan);
  fields.change(6, position);
});

const grant: Change = (name) =>
  new ByteWriter().byte(1).varint(1).block(Buffer.from(unknownBucketId, 'hex')).varint(2).block(name).finish();

const edge = editing((fields) => fields.change(3, eachItem(grant)));

/** The store recognized these causes by the beginning of the reason (7). Their index is now stored in tag 13. */
const volumeCauses = [
  'it was offline or did not respond for too long',
  'it was offline for too long while it was being drained',
  'a sync failed',
  'its errors kept growing',
  'replaced by ',
];

const volume = editing((fields) => {
  const reason = fields.text(7) ?? '';
  const cause = volumeCauses.findIndex((start) => reason.startsWith(start));
  const isDraining = fields.uint(3) === 1;
  // The last two causes belong to a drain that is still running.
  if (cause >= 0 && (cause < 3 || isDraining)) fields.set(13, uint(cause));
});

/** The record did not say why a volume was behind (6), so nothing counts as known about its blocks (11). */
const volumePosition = editing((fields) => {
  if (fields.uint(6) === 1) fields.set(11, uint(1));
});

/** The store recognized a name that is taken at a target by the beginning of the problem (4). It is now the flag 7. */
const takenNames = [
  'another program has written an object with this name',
  'the target has an unknown object with this name',
];

const retry = editing((fields) => {
  if (takenNames.some((start) => fields.text(4)?.startsWith(start))) fields.set(7, uint(1));
});

/** A target's trouble (10, 11) had no remedy. Its job stores all three again. */
const targetProgress = editing((fields) => fields.delete(10, 11));

const changes: readonly (readonly [keyStart: string, Change])[] = [
  ['O', version],
  ['B', bucket],
  ['F', finishedUpload],
  ['Ha', editing((attachment) => attachment.change(8, edge))],
  ['I', accessKey],
  ['J', logBatch],
  // Tag 1 had two states that meant the same.
  ['T', editing((trash) => trash.delete(1))],
  ['U', upload],
  ['V', volume],
  ['W', volumePosition],
  // Tag 4 was the time of the last write.
  ['c', editing((catalogCopy) => catalogCopy.delete(4))],
  ['ge', edge],
  ['j', logHead],
  ['l', link],
  ['u\0', version],
  // derive.ts counts the bytes of the kept records.
  ['u\x01', editing((tally) => tally.set(8, uint(0)))],
];

const dropped = [
  // Claims on blocks and the latest change were left over from the first release, and their letters are used again.
  ...['C', 'X'],
  // The positions in the reports of links lack a field, and the keys of queued cuts lack a team. Both can be spared.
  ...['k', 'w'],
];

export function toLevel11({ key, value }: Put): Put | undefined {
  if (dropped.some((start) => startsWith(key, start))) return undefined;
  const change = startsWith(key, 'ts') ? changeOfTarget(key) : changes.find(([start]) => startsWith(key, start))?.[1];
  return { key: keyAt11(key), value: change?.(value) ?? value };
}

/** The letter after the target's id says what the record is. */
function changeOfTarget(key: Uint8Array): Change | undefined {
  return { p: targetProgress, r: retry }[String.fromCharCode(key[10] ?? 0)];
}

/** The sequence number and the digest at the end of an event's key. */
const eventTailBytes = 16;

/** Both keys move forwards, and a key that has moved stays where it is. */
function keyAt11(key: Uint8Array): Uint8Array {
  // There was one bound for the stamps of all nodes. It becomes that of node 0, and every node starts above all bounds.
  if (startsWith(key, 'R') && key.length === 1) return concatBytes(key, Uint8Array.of(0, 0));
  if (!startsWith(key, 'e')) return key;
  // Events had no team after their webhook. Rules without a team count as the root key's, so old events stay first.
  const afterWebhook = key.indexOf(0) + 1;
  if (key.length - afterWebhook !== eventTailBytes) return key;
  return concatBytes(key.subarray(0, afterWebhook), utf8('root\0'), key.subarray(afterWebhook));
}
