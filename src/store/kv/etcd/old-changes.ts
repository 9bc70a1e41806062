/**
 * Reads the change log without a watch, for which etcd would read the whole rest of the log while its commits wait.
 * The head key names what each revision may have written, and those keys are read at that revision.
 */
import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { bytesOfChange } from '../change-codec.ts';
import { type Change, maxPageBytes, type Put, type Revision } from '../kv.ts';
import { firstPage } from '../pages.ts';
import type { EtcdRecord, Page, Read } from './answers.ts';
import { outOfOrder, type WantedChanges } from './changes.ts';
import type { EtcdClient } from './client.ts';
import { bytesInHead, decodeSum, sumOfKeys, writesInHead } from './key-sums.ts';

/** etcd reads the rest of the log again for each batch of this many revisions. */
const maxWatchedRevisions = 1_000;
const samples = 8;
const headsPerCall = 64;
const readsPerCall = 120;
const callsAtOnce = 4;

/** Estimates whether the rest of the log is more than a page, and so too long for a watch. */
export async function isFarBehind(client: EtcdClient, { after, upTo }: WantedChanges): Promise<boolean> {
  const revisions = upTo - after;
  if (revisions <= samples) return false;
  if (revisions > maxWatchedRevisions) return true;
  const step = revisions / samples;
  const key = client.options.space.head;
  const reads = Array.from({ length: samples }, (_, at) => ({ key, revision: BigInt(upTo - Math.floor(at * step)) }));
  const heads = (await client.readHints(reads)).flatMap(({ records }) => records);
  return heads.reduce((sum, { value }) => sum + step * bytesInHead(value), 0) > maxPageBytes;
}

export async function readOldChanges(client: EtcdClient, wanted: WantedChanges, call: CallOptions): Promise<Change[]> {
  const { upTo, limit } = wanted;
  const changes: Change[] = [];
  for (let [after, bytes] = [wanted.after, 0]; after < upTo && changes.length < limit && bytes < maxPageBytes;) {
    const end = Math.min(upTo, after + headsPerCall);
    const heads = await readHeads(client, { after, end }, call);
    if (end === upTo && heads.at(-1)?.revision !== upTo) throw outOfOrder();
    const taken = firstPage(heads.slice(0, limit - changes.length), ({ value }) => bytesInHead(value));
    const plans = taken.map((head) => planChange(client, head));
    const reads = plans.flatMap((plan) => plan.reads);
    const pages = (await readAll(client, reads, call)).values();
    for (const { changeOf } of plans) {
      const change = changeOf(() => present(pages.next().value, 'the answer to a read'));
      if (change.puts.length + change.deletes.length > 0) changes.push(change);
      bytes += bytesOfChange(change);
    }
    after = (heads[taken.length]?.revision ?? end + 1) - 1;
  }
  return firstPage(changes, bytesOfChange);
}

/**
 * Returns the head key of each revision of this store. etcd counts the writes of a key in its version, which tells a
 * lost head from a revision of another user of the cluster.
 */
async function readHeads(client: EtcdClient, { after, end }: Record<'after' | 'end', Revision>, call: CallOptions) {
  const key = client.options.space.head;
  const reads = Array.from({ length: end - after + 1 }, (_, at) => ({ key, revision: BigInt(after + at) }));
  const [before, ...found] = (await readAll(client, reads, call)).map(({ records }) => records[0]);
  const heads: EtcdRecord[] = [];
  for (const [at, head] of found.entries()) {
    const isNew = head?.revision === after + 1 + at;
    if (isNew) heads.push(head);
    if (head?.version !== (before?.version ?? 0) + heads.length) throw outOfOrder();
  }
  return heads;
}

/** `changeOf` takes the answers in the order of `reads`, and checks the result against the sum in the head key. */
function planChange({ options: { space } }: EtcdClient, { revision, value }: EtcdRecord) {
  const listed = writesInHead(value);
  const [before, then] = [BigInt(revision - 1), BigInt(revision)];
  const reads: Read[] = [
    ...listed.puts.map((key) => ({ key: space.inside(key), revision: then })),
    ...listed.deletes.flatMap((key) =>
      [before, then].map((at) => ({ key: space.inside(key), revision: at, countOnly: true })),
    ),
    ...Array.from({ length: listed.placeholders }, (_, at) => ({ key: space.placeholder(at), revision: then })),
  ];
  const changeOf = (next: () => Page): Change => {
    const written = () => next().records.filter((record) => record.revision === revision);
    const puts = listed.puts.flatMap((key) => written().map((record): Put => ({ key, value: record.value })));
    const deletes = listed.deletes.filter(() => {
      const [earlier, later] = [next(), next()];
      return earlier.count > later.count;
    });
    let sum = sumOfKeys({ put: puts, delete: deletes });
    for (let at = 0; at < listed.placeholders; at++) for (const record of written()) sum += decodeSum(record.value);
    if (sum >>> 0 !== decodeSum(value)) throw outOfOrder();
    return { revision, puts, deletes };
  };
  return { reads, changeOf };
}

async function readAll(client: EtcdClient, reads: readonly Read[], call: CallOptions): Promise<Page[]> {
  const pages: Page[] = [];
  for (let at = 0; at < reads.length;) {
    const calls = [];
    for (; at < reads.length && calls.length < callsAtOnce; at += readsPerCall)
      calls.push(client.read(reads.slice(at, at + readsPerCall), call));
    for (const page of (await Promise.all(calls)).flat()) {
      if (page instanceof CopysetError) throw page;
      pages.push(page);
    }
  }
  return pages;
}
