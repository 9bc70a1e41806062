/**
 * Writers on a hundred nodes would make each other's commits fail if they all changed the same 16 shares of a quota. A
 * large site therefore has one *page* of 16 shares for each node. A small site has only the first page.
 *
 * 1. A writer reads the first page, which says how many pages there are and whether the quota is exceeded.
 * 2. It uses the page of its node. If that has too little space, it tries a few other pages at random. Space that is
 *    given back goes to a random page. Otherwise it would all end up with the node that applies lifecycle rules.
 * 3. If those fail too, it reads all shares in one snapshot. Only such a snapshot can refuse a write.
 * 4. If the space is scattered over more shares than the writer's commit may change, the writer first gathers it.
 *
 * No page belongs to its node: every writer may use every share, so an idle or dead node holds nothing back. Each
 * commit in this file only moves space between shares that it expects to be unchanged, so it may be interrupted
 * anywhere.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import { type Random, seededRandom } from '../../base/random.ts';
import { type BucketId, maxNodes } from '../../contracts/storage/ids.ts';
import type { Commit, Kv, Put } from '../kv/kv.ts';
import { readSiteState } from './nodes.ts';
import {
  type QuotaShare,
  quotaPageOf,
  quotaShareCodec,
  quotaShareCount,
  quotaShareKeys,
  quotaSharesOf,
} from './records/quota-share.ts';
import type { Stamps } from './stamps.ts';
import { type KeyRange, maxAttempts, type Stored, unchanged } from './stored.ts';

export type Shares = readonly Stored<QuotaShare>[];

const minNodesForPages = 8;
/** However the writers are distributed, at most 6 % of a quota lies in so few pages that this many tries miss them. */
const triedPages = 6;
/** The two counts keep a commit within the limit of 100 operations. */
const pagesPerCommit = 3;
const gatheredShares = 32;
/** Gathering the shares of all pages takes half as many commits. */
const maxGatherings = (2 * maxNodes * quotaShareCount) / gatheredShares + maxAttempts;

export function freeBytesOf(shares: Shares): number {
  return shares.reduce((sum, { record }) => sum + record.freeBytes, 0);
}

export function excessBytesOf(shares: Shares): number {
  return shares[0]?.record.excessBytes ?? 0;
}

export function sharePut({ key }: Pick<Put, 'key'>, record: QuotaShare): Put {
  return { key, value: quotaShareCodec.encode(record) };
}

function pagesOf(shares: Shares): number {
  return shares[0]?.record.pages ?? 1;
}

async function readShares(kv: Kv, range: KeyRange, pages: number, options: CallOptions): Promise<Shares> {
  const { entries } = await kv.range({ ...range, limit: pages * quotaShareCount }, options);
  return entries.map(({ key, value }) => ({ key, value, record: quotaShareCodec.decode(value) }));
}

function readPage(kv: Kv, bucket: BucketId, page: number, options: CallOptions): Promise<Shares> {
  return readShares(kv, quotaPageOf(bucket, page), 1, options);
}

/** Reads one snapshot. The result is empty if the quota has been removed. */
export function readAllShares(kv: Kv, bucket: BucketId, options: CallOptions): Promise<Shares> {
  return readShares(kv, quotaSharesOf(bucket), maxNodes, options);
}

export type Need = {
  readonly bucket: BucketId;
  /** The number is negative if the writer gives space back. */
  readonly bytes: number;
  /** They identify the writer's node. */
  readonly stamps: Stamps | undefined;
};

/** `isAll` says that the shares are a snapshot of all shares. Otherwise they are one page that has enough space. */
type FoundShares = { readonly shares: Shares; readonly isAll: boolean };

/** Takes steps 1 to 3. */
export async function findShares(kv: Kv, need: Need, options: CallOptions): Promise<FoundShares> {
  const first = await readPage(kv, need.bucket, 0, options);
  const pages = pagesOf(first);
  if (pages === 1) return { shares: first, isAll: true };
  if (excessBytesOf(first) === 0) {
    const random = randomFor(need);
    for (let tries = 0; tries <= triedPages; tries++) {
      const isOwn = tries === 0 && need.bytes >= 0;
      const page = isOwn ? (need.stamps?.nodeNumber ?? 0) % pages : random.integer(pages);
      const shares = page === 0 && tries === 0 ? first : await readPage(kv, need.bucket, page, options);
      if (shares.length > 0 && freeBytesOf(shares) >= need.bytes) return { shares, isAll: false };
    }
  } else if (need.bytes <= 0) return { shares: first, isAll: false };
  return { shares: await readAllShares(kv, need.bucket, options), isAll: true };
}

/** The numbers differ between nodes and between attempts, and a simulation can repeat them. */
function randomFor({ stamps }: Need): Random {
  return seededRandom(Math.imul(stamps?.nodeNumber ?? 0, 0x9e3779b1) + (stamps?.nowMs() ?? 0));
}

/**
 * Returns at most 16 shares that have the needed bytes. If the quota lacks them, the shares have all its free space
 * instead, and begin with the share that records the excess. `check` sees each snapshot of all shares, and may throw.
 */
export async function chooseShares(
  kv: Kv,
  need: Need,
  check: (all: Shares) => void,
  options: CallOptions,
): Promise<Shares> {
  let { shares, isAll } = await findShares(kv, need, options);
  if (!isAll) return shares;
  for (let tries = 0; tries < maxGatherings; tries++) {
    const [first, ...others] = shares;
    if (first === undefined) return shares;
    check(shares);
    if (shares.length <= quotaShareCount) return shares;
    const usable = others.filter(({ record }) => record.freeBytes > 0);
    const start = randomFor(need).integer(usable.length);
    const richest = usable.toSorted((one, other) => other.record.freeBytes - one.record.freeBytes);
    const chosen = [[...usable.slice(start), ...usable.slice(0, start)], richest]
      .map((order) => [first, ...order.slice(0, quotaShareCount - 1)])
      .find((each) => freeBytesOf(each) >= Math.min(need.bytes, freeBytesOf(shares)));
    if (chosen !== undefined) return chosen;
    await kv.commit(gathering(richest.slice(0, gatheredShares)), options);
    shares = await readAllShares(kv, need.bucket, options);
  }
  throw new CopysetError('conflict', 'other writers kept changing the quota while its free space was gathered');
}

/** Moves all space to the first share. That is the richest, so that two writers never undo each other's work. */
function gathering(shares: Shares): Commit {
  return {
    expect: shares.map(unchanged),
    put: shares.map((share, at) => sharePut(share, { ...share.record, freeBytes: at === 0 ? freeBytesOf(shares) : 0 })),
  };
}

/** Returns the number of pages that a quota gets if it is set now. */
export async function wantedPages(kv: Kv, options: CallOptions): Promise<number> {
  const { nodes } = await readSiteState(kv, options);
  if (nodes.length < minNodesForPages) return 1;
  return 1 + Math.max(...nodes.map(({ lease }) => lease.number ?? 0));
}

/** `commit` must reject if the change was not committed. */
type Paging = CallOptions & { readonly commit: (change: Commit) => Promise<unknown> };

/** Moves the space and the counts of all pages to the first page, and returns that page. */
export async function mergePages(kv: Kv, bucket: BucketId, { commit, ...options }: Paging): Promise<Shares> {
  for (;;) {
    const firstPage = await readPage(kv, bucket, 0, options);
    const [[first], pages] = [firstPage, pagesOf(firstPage)];
    if (first === undefined || pages === 1) return firstPage;
    const kept = Math.max(1, pages - pagesPerCommit);
    const range = { from: quotaPageOf(bucket, kept).from, to: quotaSharesOf(bucket).to };
    const merged = await readShares(kv, range, pages - kept, options);
    const sum = (field: 'freeBytes' | 'added' | 'removed') =>
      merged.reduce((total, { record }) => total + record[field], first.record[field]);
    const sums = { freeBytes: sum('freeBytes'), added: sum('added'), removed: sum('removed') };
    await commit({
      expect: [first, ...merged].map(unchanged),
      put: [sharePut(first, { ...first.record, ...sums, pages: kept === 1 ? undefined : kept })],
      delete: merged.map(({ key }) => key),
    });
  }
}

/** Adds pages until there are `wanted`, and divides the space of the first page evenly among them. */
export async function addPages(kv: Kv, bucket: BucketId, wanted: number, { commit, ...options }: Paging) {
  for (;;) {
    const firstPage = await readPage(kv, bucket, 0, options);
    const pages = pagesOf(firstPage);
    if (firstPage.length === 0 || pages >= wanted) return;
    const count = Math.min(pagesPerCommit, wanted - pages);
    const keys = Array.from({ length: count }, (_, at) => quotaShareKeys(bucket, pages + at));
    const put = firstPage.flatMap((share, at) => {
      const freeBytes = Math.floor(share.record.freeBytes / (wanted - pages + 1));
      const left = { ...share.record, freeBytes: share.record.freeBytes - count * freeBytes };
      return [
        sharePut(share, at === 0 ? { ...left, pages: pages + count } : left),
        ...keys.map((page) => sharePut({ key: page[at] as Uint8Array }, { freeBytes, added: 0, removed: 0 })),
      ];
    });
    await commit({ expect: firstPage.map(unchanged), put });
  }
}
