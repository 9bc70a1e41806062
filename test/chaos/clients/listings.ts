/** Listings in several pages. */
import { pick } from '../../../src/base/random.ts';
import { findText } from '../../support/client.ts';
import { now } from '../timeline.ts';
import { type Action, folders, knownObjects } from './objects.ts';
import type { Session } from './session.ts';

/** An object, a version or a delete marker. */
export type Entry = {
  readonly key: string;
  readonly versionId: string | undefined;
  /** A delete marker has none. */
  readonly etag: string | undefined;
  readonly isLatest: boolean;
};

/** The query of each operation, and the elements of a page that give the parameters for the next one. */
const listings = {
  objects: { query: 'list-type=2', next: { 'continuation-token': 'NextContinuationToken' } },
  'objects with markers': { query: 'delimiter=%23', next: { marker: 'NextMarker' } },
  versions: { query: 'versions', next: { 'key-marker': 'NextKeyMarker', 'version-id-marker': 'NextVersionIdMarker' } },
};

/** Returns undefined if a request fails. Keys that are out of order or lack the prefix are a finding. */
export async function listAll(session: Session, kind: keyof typeof listings, prefix: string, pageKeys = 1000) {
  const entries: Entry[] = [];
  const query = new URLSearchParams(`${listings[kind].query}&prefix=${prefix}&max-keys=${pageKeys}`);
  for (let pages = 0; pages < 1000; pages++) {
    const { status, body } = await session.s3('GET', `?${query.toString()}`);
    if (status !== 200) return undefined;
    const page = body.toString();
    for (const entry of page.match(/<(Contents|Version|DeleteMarker)>.*?<\/\1>/gs) ?? []) {
      const [key = '', versionId, etag, latest] = ['Key', 'VersionId', 'ETag', 'IsLatest'].map((name) =>
        findText(entry, name),
      );
      const isInOrder = kind === 'versions' || key > (entries.at(-1)?.key ?? '');
      if (!isInOrder || !key.startsWith(prefix)) session.reportWrong({ key }, 'place in a listing');
      entries.push({ key, versionId, etag, isLatest: latest !== 'false' });
    }
    if (findText(page, 'IsTruncated') !== 'true') return entries;
    for (const [name, element] of Object.entries(listings[kind].next)) query.set(name, findText(page, element) ?? '');
  }
  session.world.timeline.report('data', `A listing of ${session.bucket.name}/${prefix} does not end.`);
  return undefined;
}

export const list: Action = async (session, random) => {
  const prefix = `${session.tenant.name}/${pick(random, folders)}/`;
  const objects = knownObjects(session).filter(({ key }) => key.startsWith(prefix));
  const kind = session.deal(random, 'listing', ['objects', 'objects with markers', 'versions'] as const);
  const asOfMs = now();
  const entries = await listAll(session, kind, prefix, 1 + Math.floor(objects.length / 3));
  if (entries === undefined) return false;
  const etags = new Map(entries.filter(({ isLatest }) => isLatest).map(({ key, etag }) => [key, etag]));
  const where = `in a listing of ${kind} at ${session.endpoint.host.name}`;
  for (const object of objects) {
    const etag = etags.get(object.key);
    if (etag !== undefined && object.etag && etag !== object.etag) session.reportWrong(object, 'ETag in a listing');
    session.record({ object, isPresent: etag !== undefined, asOfMs, where });
  }
  return true;
};

/** A listing with a delimiter must name every folder that has an object. */
export const listFolders: Action = async (session) => {
  const asOfMs = now();
  const { status, body } = await session.s3('GET', `?list-type=2&delimiter=/&prefix=${session.tenant.name}/`);
  if (status !== 200) return false;
  const where = `in a listing of folders at ${session.endpoint.host.name}`;
  for (const object of knownObjects(session))
    if (!body.includes(`<Prefix>${object.key.split('/', 2).join('/')}/</Prefix>`))
      session.record({ object, isPresent: false, asOfMs, where });
  return true;
};
