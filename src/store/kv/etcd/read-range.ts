/**
 * Reads one page of a range, window by window. The first read is linearizable, and the others are at its revision, so
 * the page is one snapshot. A page never ends because a window does: only a record beyond it makes `more` true, and
 * only the end of the range makes it false.
 */
import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { equalBytes, successor } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { bytesOfEntry } from '../change-codec.ts';
import { type Entry, maxPageBytes, type RangeResult } from '../kv.ts';
import type { Range, Read } from './answers.ts';
import type { VerifiedPage } from './client.ts';
import type { KeySpace } from './transaction.ts';
import { firstReadRecords, readAtMost, recordsFilling, type Windows } from './windows.ts';

type RangeSource = {
  readonly space: KeySpace;
  readonly windows: Windows;
  readonly read: (read: Read) => Promise<VerifiedPage>;
  /** An urgent read never waits for the list of boundaries. */
  readonly isUrgent: boolean;
};

const maxAttempts = 5;
/** So many empty windows show that other clients have deleted boundaries. Each further one doubles the width. */
const maxEmptyWindows = 3;

export async function readRange(
  source: RangeSource,
  range: Range,
  limit: number,
  call: CallOptions,
): Promise<RangeResult> {
  if (source.windows.areOutdated && !source.isUrgent) await source.windows.tryToLoad(call);
  else source.windows.loadSoonIfOld();
  for (let attempt = 0; attempt < maxAttempts; attempt++) {
    try {
      const result = await readSnapshot(source, range, limit, call);
      if (result !== undefined) return result;
    } catch (error) {
      // The revision was compacted, or it came from a damaged member and is in the future of the others.
      if (!isCopysetError(error, 'kv.compacted', 'request.invalid')) throw error;
    }
  }
  throw new CopysetError('busy', `etcd was compacted or changed members during ${maxAttempts} attempts to read a page`);
}

/** Resolves with undefined if the member has changed, because the first one may have been excluded for damage. */
async function readSnapshot(
  { space, windows, read, isUrgent }: RangeSource,
  { key: from, rangeEnd }: Range,
  limit: number,
  call: CallOptions,
): Promise<RangeResult | undefined> {
  const entries: Entry[] = [];
  let bytes = 0;
  const isFull = () => entries.length >= limit || bytes >= maxPageBytes;
  let first: VerifiedPage | undefined;
  let fitting = firstReadRecords;
  let emptyWindows = 0;
  for (let key = from; ;) {
    const wanted = isFull() ? 1 : Math.min(limit - entries.length, fitting);
    const width = wanted + space.keysPerWindow * (2 ** Math.max(0, emptyWindows - maxEmptyWindows) - 1);
    const window = windows.first({ key, rangeEnd }, width);
    const pinned = first && { revision: BigInt(first.revision) };
    const page = await readAtMost(wanted, (records) => read({ ...window, limit: records, ...pinned }));
    windows.noteAnswer(page, width);
    first ??= page;
    if (page.member !== first.member) return undefined;
    const { revision } = first;
    for (const record of page.records) {
      if (isFull()) return { entries, revision, more: true };
      const entry = space.entryOf(record);
      entries.push(entry);
      bytes += bytesOfEntry(entry);
    }
    if (page.more && isFull()) return { entries, revision, more: true };
    if (!page.more && equalBytes(window.rangeEnd, rangeEnd)) return { entries, revision, more: false };
    key = page.more ? successor(present(page.records.at(-1), 'the last record of a page').key) : window.rangeEnd;
    fitting = recordsFilling(maxPageBytes - bytes, page) ?? fitting;
    emptyWindows = page.records.length === 0 ? emptyWindows + 1 : 0;
    if (emptyWindows === maxEmptyWindows && !isUrgent) await windows.loadAfterEmptyWindows(call);
  }
}
