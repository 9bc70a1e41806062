/**
 * The two sites of a pair tell each other what the roles of their buckets cannot say: which buckets they have deleted
 * alone, and which names they use outside the failover sets.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { deadline } from '../../../../base/clock.ts';
import { CopysetError } from '../../../../base/errors.ts';
import type { BucketId } from '../../../../contracts/storage/ids.ts';
import { commitEach, scanRecords } from '../../../../store/catalog/stored.ts';
import { answering, ask, type PeerMethod } from '../../peers.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { reachMs } from '../catch-up.ts';
import { condemnCopy, removeCondemned } from './deleted-copies.ts';
import { exchangeNames } from './messages.ts';
import { allDeletionNotes, type DeletionNote, deletionNoteCodec, deletionNoteKey } from './records.ts';
import { listOwnNames, storeReservations } from './reservations.ts';

type News = ReturnType<typeof exchangeNames.request.decode>;

const notesPerCall = 512;
/** A site removes the versions of deleted buckets for this long in each call. */
const maxRemovalMs = 3_000;
const maxCallMs = 20_000;

/**
 * Exchanges the news with `site`. Resolves with true if neither site has a copy of a bucket that the other has deleted.
 * Otherwise it has made progress, and must be called again.
 */
export async function syncNames(deps: SiteDependencies, site: string, options: CallOptions): Promise<boolean> {
  using limit = deadline(deps.context.clock, maxCallMs, `the answer of site ${site}`, options);
  const call = { signal: limit.signal };
  const own = await readNews(deps, site, call);
  const theirs = await ask({ peers: deps.peers, site }, exchangeNames, own, { ...call, reachMs });
  const removed = await hearNews(deps, site, theirs, call);
  const isDone = ({ deleted, hasMore }: News, gone: readonly BucketId[]) =>
    hasMore !== true && gone.length === deleted.length;
  if (removed.length > 0)
    await ask({ peers: deps.peers, site }, exchangeNames, { deleted: [], removed }, { ...call, reachMs });
  return isDone(own, theirs.removed) && isDone(theirs, removed);
}

export function serveNameExchange(deps: SiteDependencies): PeerMethod {
  return answering(exchangeNames, async (news, peer, { signal }) => {
    const removed = await hearNews(deps, peer.name, news, { signal });
    return { ...(await readNews(deps, peer.name, { signal })), removed };
  });
}

/** Returns the first notes for the site, and one more if there are many. */
export async function readNotes(
  { context }: SiteDependencies,
  site: string,
  options: CallOptions,
): Promise<DeletionNote[]> {
  const notes: DeletionNote[] = [];
  for await (const { record } of scanRecords(context.kv, deletionNoteCodec, allDeletionNotes, options))
    if (record.roles.standby?.site === site && notes.push(record) > notesPerCall) break;
  return notes;
}

async function readNews(deps: SiteDependencies, site: string, options: CallOptions): Promise<News> {
  const isPartner = (await deps.readGroup(options))?.partner === site;
  const reserved = isPartner ? await listOwnNames(deps, site, options) : undefined;
  const notes = await readNotes(deps, site, options);
  return { reserved, deleted: notes.slice(0, notesPerCall), removed: [], hasMore: notes.length > notesPerCall };
}

/** Resolves with the deleted buckets of which this site has no copy any more. */
async function hearNews(deps: SiteDependencies, site: string, news: News, options: CallOptions): Promise<BucketId[]> {
  const { kv, clock } = deps.context;
  const { reserved, deleted } = news;
  if (deleted.some(({ roles }) => roles.home !== site || roles.isDeleting !== true))
    throw new CopysetError('site.refused', `Site ${site} reported the deletion of a bucket whose home it was not`);
  const delivered = news.removed.map((id) => ({ delete: [deletionNoteKey(id)], isEssential: true }));
  await commitEach(kv, delivered, options);
  const removed: BucketId[] = [];
  const condemned: DeletionNote[] = [];
  // All copies are condemned first, so that a large one does not keep the others in use.
  for (const note of deleted)
    if (await condemnCopy(deps, note, options)) condemned.push(note);
    else removed.push(note.id);
  const endMs = clock.monotonicMs() + maxRemovalMs;
  for (const note of condemned) if (await removeCondemned(deps, note, { ...options, endMs })) removed.push(note.id);
  if (reserved !== undefined && (await deps.readGroup(options))?.partner === site)
    await storeReservations(deps, { partner: site, listed: reserved }, options);
  return removed;
}
