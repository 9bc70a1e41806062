/** Maps a record of level 11 to level 14. */
import { equalBytes, utf8 } from '../../../base/bytes.ts';
import type { Put } from '../../kv/kv.ts';
import {
  type Change,
  eachItem,
  editing,
  editingIfAny,
  Fields,
  itemsOf,
  listOf,
  startsWith,
  textOf,
  uint,
} from './tags.ts';

/** Tags 72 and 73 described a write that was set aside, and tag 75 served to guess checkpoints. */
const versionTags = [72, 73, 75];
const version = editingIfAny(versionTags, (fields) => fields.delete(...versionTags));

/**
 * A pattern ended with the names of its checkpoints, as in `runs/step-{step}/`, and tag 2 named their last file. It now
 * names only the runs, as in `runs/`. Such a rule deletes nothing until somebody commits checkpoints.
 */
const checkpointRule = editing((fields) => {
  fields.change(1, (pattern) => {
    const text = textOf(pattern);
    return utf8(text.slice(0, text.slice(0, -1).lastIndexOf('/') + 1));
  });
  fields.delete(2);
});

/** Rules that now have the same pattern all stay unless they are equal, because the strictest one counts. */
const checkpointRules: Change = (list) => {
  const rules = itemsOf(list).map((rule) => checkpointRule(rule));
  return listOf(rules.filter((rule, at) => rules.findIndex((other) => equalBytes(other, rule)) === at));
};

/**
 * A restore could also write into a bucket that was in use. Its flag 4 said that it had created the bucket instead, and
 * only those restores still have this field. Tag 4 is now the repository, which is printed in a command.
 */
function changeRestore(bucket: Fields): void {
  const restore = bucket.get(22);
  if (restore !== undefined && new Fields(restore).uint(4) !== 1) bucket.delete(22);
  bucket.change(
    22,
    editing((fields) => fields.set(4, utf8('URL'))),
  );
}

const sites = editing((fields) => {
  // Tag 27 said that an incomplete copy was only behind.
  fields.delete(27);
  // With automatic failover (13), a home never went on without its standby. That is now a choice (18).
  if (fields.uint(13) === 1) fields.set(18, uint(1));
});

const bucket = editing((fields) => {
  // A quota (15) did not count metadata. It becomes pending (82), and nobody is counting it now (16).
  fields.rename(15, 82);
  fields.delete(16);
  fields.change(19, sites);
  changeRestore(fields);
  // Tag 23 named the snapshot of a partial restore.
  fields.delete(23);
  fields.change(66, checkpointRules);
});

const loggedChange = editing((fields) => {
  fields.change(1, version);
  fields.change(3, bucket);
});

const changes: readonly (readonly [keyStart: string, Change])[] = [
  ['O', version],
  ['B', bucket],
  ['F', editing((finishedUpload) => finishedUpload.change(6, version))],
  ['J', editing((batch) => batch.change(4, eachItem(loggedChange)))],
  // The next snapshot must be a base. The last one (2) stays, because it shows which old snapshots are the store's.
  ['r', editing((repository) => repository.delete(3, 4, 5))],
  ['u\0', version],
];

const dropped = [
  // Quotas are counted again.
  ...['Q', 'q'],
  // These are positions in the change log, whose values have the old format. Without them, their readers scan once.
  ...['K', 'X', 'k'],
  // The findings of a checkpoint pass have other kinds. The next pass stores its own.
  'p',
  // A link fetches staged blocks again, and the old ones become garbage.
  'Z',
  // Files are no longer cut in the background, and backups have no owner.
  ...['w', 'djobs'],
];

/** A target whose position has no incarnation (2) scans, and reads the change log from then on. */
const targetProgress = editing((fields) => fields.set(2, new Uint8Array(0)));

export function toLevel14({ key, value }: Put): Put | undefined {
  if (dropped.some((start) => startsWith(key, start))) return undefined;
  const isProgress = startsWith(key, 'ts') && startsWith(key.subarray(10), 'p');
  const change = isProgress ? targetProgress : changes.find(([start]) => startsWith(key, start))?.[1];
  return { key, value: change?.(value) ?? value };
}
