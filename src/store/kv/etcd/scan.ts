/** Reads all records of one or several members of etcd in pages, and verifies them. */
import { compareBytes, successor } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { startHash } from '../../../base/hash.ts';
import type { VerifyOptions } from '../verification.ts';
import { type Answer, type EtcdRecord, orDamage, type Read, verifiedRecords } from './answers.ts';
import type { KeySpace } from './transaction.ts';

/** A member's content. Members with the same records have the same digest. `damage` describes the damaged ones. */
export type Contents = { digest: string; readonly damage: Set<string> };

/** Sends the read to each member, and returns the answers together with the contents to which they belong. */
type ReadPages = (read: Read) => Promise<Iterable<readonly [Contents, Answer]>>;

/** `next` is where the member's next page begins, if it has one. */
type Progress = { readonly entries: number; readonly damaged: EtcdRecord[]; readonly next: Uint8Array | undefined };

type ScanOptions = VerifyOptions & { readonly onDamage?: (record: EtcdRecord) => void };

/** etcd counts the rest of the range for each page, which takes seconds in a large catalog. */
export const pageTimeoutMs = 30_000;
const recordsPerPage = 1_000n;
const maxFindings = 20;

/** Adds all records to the members' contents, and resolves with the number of intact entries. */
export async function scan(
  space: KeySpace,
  readPages: ReadPages,
  { onProgress, onDamage }: ScanOptions,
): Promise<number> {
  let entries = 0;
  for (let key: Uint8Array | undefined = space.all.key; key !== undefined; ) {
    const read: Read = { ...space.all, key, limit: recordsPerPage };
    const pages = Array.from(await readPages(read), ([contents, answer]) => addPage(contents, read, answer, space));
    for (const record of pages.flatMap(({ damaged }) => damaged)) onDamage?.(record);
    // If the members differ, the page that ends first decides, so that no record of any member is left out.
    const [first] = pages.toSorted(byEnd);
    entries += first?.entries ?? 0;
    key = first?.next;
    onProgress?.(entries);
  }
  return entries;
}

function byEnd(left: Progress, right: Progress): number {
  if (left.next !== undefined && right.next !== undefined) return compareBytes(left.next, right.next);
  return Number(left.next === undefined) - Number(right.next === undefined) || right.entries - left.entries;
}

function addPage(contents: Contents, read: Read, { pages: [page], revision }: Answer, space: KeySpace): Progress {
  const hash = startHash('sha256').update(contents.digest);
  let entries = 0;
  const damaged: EtcdRecord[] = [];
  // A damaged key can have any value, so only intact ones move the position.
  let position = read.key;
  for (const record of page?.records ?? []) {
    hash.update(record.key).update(record.value).update(`${record.revision},`);
    const rest = { ...read, key: position };
    const result = orDamage(() => verifiedRecords(rest, [record], revision));
    if (result instanceof CopysetError) {
      if (contents.damage.size < maxFindings) contents.damage.add(result.message);
      damaged.push(record);
      continue;
    }
    position = successor(record.key);
    if (space.isEntry(record.key)) entries++;
  }
  contents.digest = hash.digest('hex');
  return { entries, damaged, next: page?.more === true && position !== read.key ? position : undefined };
}
