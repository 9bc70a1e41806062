/** Reads all records of one or several members of etcd in pages, and verifies them. */
import { compareBytes, equalBytes, successor } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { startHash } from '../../../base/hash/hash.ts';
import { checksumIn } from '../checksum.ts';
import { maxPageBytes, type Revision } from '../kv.ts';
import type { VerifyOptions } from '../verification.ts';
import { type Answer, type EtcdRecord, orDamage, type Read, verifiedRecords } from './answers.ts';
import type { KeySpace } from './transaction.ts';
import { firstReadRecords, readAtMost, recordsFilling, Windows } from './windows.ts';

/** A member's content. Members with the same records have the same digest. `damage` describes the damaged ones. */
export type Contents = { digest: string; readonly damage: Set<string> };

/** Sends the read to each member, and returns the answers together with the contents to which they belong. */
type ReadPages = (read: Read) => Promise<Iterable<readonly [Contents, Answer]>>;

/** `next` is where the member's next page begins, if it has one in this window. */
type Progress = { readonly entries: number; readonly damaged: EtcdRecord[]; readonly next: Uint8Array | undefined };

type ScanOptions = VerifyOptions & { readonly clock: Clock; readonly onDamage?: (record: EtcdRecord) => void };

/** The records of a page are scattered over etcd's file, which may not be in memory. */
export const pageTimeoutMs = 30_000;
const maxFindings = 20;

/** Adds all records to the members' contents, and resolves with the number of intact entries. */
export async function scan(
  space: KeySpace,
  readPages: ReadPages,
  { clock, onProgress, onDamage }: ScanOptions,
): Promise<number> {
  const windows = new Windows(space, clock, async (read) => Array.from(await readPages(read))[0]?.[1].pages[0]);
  const { rangeEnd } = space.all;
  let entries = 0;
  let wanted = firstReadRecords;
  for (let key: Uint8Array | undefined = space.all.key; key !== undefined;) {
    if (windows.areOutdated) await windows.load();
    const window = windows.first({ key, rangeEnd }, wanted);
    const answers = Array.from(await readAtMost(wanted, (limit) => readPages({ ...window, limit })));
    const pages = answers.map(([contents, answer]) => addPage(contents, window, answer, space));
    for (const record of pages.flatMap(({ damaged }) => damaged)) onDamage?.(record);
    // If the members differ, the page that ends first decides, so that no record of any member is left out.
    const [first] = pages.toSorted(byEnd);
    entries += first?.entries ?? 0;
    key = first?.next ?? (equalBytes(window.rangeEnd, rangeEnd) ? undefined : window.rangeEnd);
    const sample = answers[0]?.[1].pages[0];
    // The small boundaries come first, and say nothing about the size of the entries.
    if (sample !== undefined && entries > 0) wanted = recordsFilling(maxPageBytes, sample) ?? wanted;
    onProgress?.(entries);
  }
  return entries;
}

function byEnd(left: Progress, right: Progress): number {
  if (left.next !== undefined && right.next !== undefined) return compareBytes(left.next, right.next);
  return Number(left.next === undefined) - Number(right.next === undefined) || right.entries - left.entries;
}

function addPage(contents: Contents, read: Read, { pages: [page], revision }: Answer, space: KeySpace): Progress {
  const records = page?.records ?? [];
  // The checksum stands for the key and the value. If it is wrong, the member has no vote anyway.
  const summary = new Float64Array(2 * records.length);
  for (const [at, record] of records.entries()) {
    summary[2 * at] = checksumIn(record.value);
    summary[2 * at + 1] = record.revision;
  }
  contents.digest = startHash('sha256').update(contents.digest).update(new Uint8Array(summary.buffer)).digest('hex');
  const damaged = findDamage(read, records, revision);
  for (const message of damaged.values()) if (contents.damage.size < maxFindings) contents.damage.add(message);
  const intact = damaged.size === 0 ? records : records.filter((record) => !damaged.has(record));
  const isEntry = ({ key }: EtcdRecord) => space.isEntry(key);
  const firstEntry = intact.findIndex(isEntry);
  const entries = firstEntry < 0 ? 0 : intact.findLastIndex(isEntry) + 1 - firstEntry;
  const last = page?.more === true ? intact.at(-1) : undefined;
  return { entries, damaged: [...damaged.keys()], next: last && successor(last.key) };
}

/** Returns the damaged records, each with a description. */
function findDamage(read: Read, records: readonly EtcdRecord[], newest: Revision): Map<EtcdRecord, string> {
  const damaged = new Map<EtcdRecord, string>();
  if (!(orDamage(() => verifiedRecords(read, records, newest)) instanceof CopysetError)) return damaged;
  // A damaged key can have any value, so only intact ones move the position.
  let rest = read;
  for (const record of records) {
    const result = orDamage(() => verifiedRecords(rest, [record], newest));
    if (result instanceof CopysetError) damaged.set(record, result.message);
    else rest = { ...read, key: successor(record.key) };
  }
  return damaged;
}
