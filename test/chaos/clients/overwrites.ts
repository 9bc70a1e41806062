/** Clients in all sites overwrite and delete the same keys without conditions, and change the same tags. */
import { pick, type Random } from '../../../src/base/random.ts';
import { findText, type S3Answer } from '../../support/client.ts';
import { hasBeenWriter } from '../checks/excuses.ts';
import type { Look, StoredObject } from '../checks/history.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { isSuccess } from './endpoints.ts';
import { type Action, beginWrite, endWrite, write } from './objects.ts';
import { contentOf, documentOf, type Session } from './session.ts';

/** The last change of a key is the only one whose loss the audit can notice, so clients soon go on to another key. */
const changesPerKey = 5;
export const tagsQuery = '?tagging';

/** Returns the label of the version that has this content, or `wrong bytes` if no client has written it. */
export function labelOf({ history }: World, content: Buffer): string {
  const label = /^property of \w+: (.*)\n/.exec(content.subarray(0, 200).toString())?.[1];
  const version = history.versions.find((each) => each.label === label);
  return version !== undefined && content.equals(contentOf(version)) ? version.label : 'wrong bytes';
}

/** Returns the value that the answer shows, or undefined if it shows nothing. */
export function valueIn(
  session: Session,
  key: string,
  answer: S3Answer,
): Pick<Look, 'bucket' | 'key' | 'value'> | undefined {
  const isPresent = session.presenceIn(answer);
  const place = { bucket: session.bucket.name, key };
  if (key.endsWith(tagsQuery))
    return isPresent ? { ...place, value: findText(answer.body.toString(), 'Value') } : undefined;
  if (isPresent === undefined) return undefined;
  return { ...place, value: isPresent ? labelOf(session.world, answer.body) : undefined };
}

/** Reads a key that has changes. By default, the read must see what any client of this site must see. */
export async function look(session: Session, key: string, claim: Partial<Look> = {}): Promise<boolean> {
  const { world, bucket, endpoint } = session;
  const asOfMs = now();
  const seen = valueIn(session, key, await session.s3('GET', key));
  const onlyFrom = bucket.readsLatest ? undefined : endpoint.site;
  if (seen !== undefined) world.history.looks.push({ ...session.readAsOf(asOfMs), ...seen, onlyFrom, ...claim });
  return seen !== undefined;
}

async function change(session: Session, key: string, value: string | undefined, body?: string | Buffer) {
  const request = { ...session.begin(key), value, isOrdinary: !key.endsWith(tagsQuery) };
  session.world.history.changes.push(request);
  const answer = await (body === undefined ? session.s3('DELETE', key) : session.s3('PUT', key, documentOf(body)));
  if (isSuccess(answer)) request.returnedMs = now();
  return answer;
}

/** Returns the version if it was acknowledged. All versions of a key have one of two sizes. */
async function putVersion(session: Session, random: Random, key: string): Promise<StoredObject | undefined> {
  const { versions } = session.world.history;
  const { bucket, site, calledMs } = session.begin(key);
  const label = `version-${versions.length}`;
  const write = { calledMs, returnedMs: Infinity, isOrdinary: true };
  const version = { tenant: session.tenant.name, bucket, site, key, label, bytes: pick(random, [100, 70_000]), write };
  versions.push(version);
  return endWrite(version, await change(session, key, label, contentOf(version))) ? version : undefined;
}

export const overwrite: Action = async (session, random) => {
  const { world, tenant, bucket } = session;
  const folder = `${tenant.name}/shared/`;
  const count = world.history.changes.filter(
    (each) => each.bucket === bucket.name && each.key.startsWith(folder),
  ).length;
  const key = `${folder}${Math.floor(count / changesPerKey)}`;
  await look(session, key);
  const isDone = session.deal(random, 'overwrite', [true, true, true, false])
    ? (await putVersion(session, random, key)) !== undefined
    : isSuccess(await change(session, key, undefined));
  await look(session.elsewhere(random, session.endpoint.site), key);
  return isDone;
};

export const changeTags: Action = async (session, random) => {
  const { objects, changes } = session.world.history;
  const folder = `${session.tenant.name}/tagged/`;
  const isTagged = ({ bucket, key, write }: StoredObject) =>
    bucket === session.bucket.name && key.startsWith(folder) && write.returnedMs < Infinity;
  let object = objects.findLast(isTagged);
  if (object === undefined || random.integer(changesPerKey) === 0) {
    object = beginWrite(session, random, { key: `${folder}${objects.length}` });
    if (!endWrite(object, await session.s3('PUT', object.key, { body: contentOf(object) }))) return false;
  }
  const value = session.deal(random, 'tags', [true, true, false]) ? `tag-${changes.length}` : undefined;
  const document = value && `<Tagging><TagSet><Tag><Key>note</Key><Value>${value}</Value></Tag></TagSet></Tagging>`;
  const answer = await change(session, object.key + tagsQuery, value, document);
  await look(session, object.key + tagsQuery);
  return isSuccess(answer);
};

/**
 * Two writers of a multi-primary bucket change a new key at once. Each writes a witness first. Changes arrive in order,
 * so a site that lacks the other's witness afterwards cannot have known of the other's change.
 */
export const conflict: Action = async (session, random) => {
  const { world, tenant, bucket, endpoint } = session;
  const { history } = world;
  const startedMs = now();
  const rival = session.elsewhere(
    random,
    bucket.sites.find((site) => site !== endpoint.site),
  );
  const key = `${tenant.name}/conflicts/${history.objects.length}`;
  const rivalDeletes = session.deal(random, 'conflict', [false, false, true]);
  const begin = (side: Session, number: number) =>
    beginWrite(side, random, { key: `${key}-witness-${number}`, bytes: 1 });
  const witnesses = [begin(session, 1), begin(rival, 2)] as const;
  if ((await Promise.all([write(session, witnesses[0]), write(rival, witnesses[1])])).includes(false)) return false;
  const [first, second] = await Promise.all([
    putVersion(session, random, key),
    rivalDeletes ? change(rival, key, undefined).then(isSuccess) : putVersion(rival, random, key),
  ]);
  if (!first || !second) return false;
  const known = await Promise.all([session.exists(witnesses[1]), rival.exists(witnesses[0])]);
  const areWriters = witnesses.every(({ site }) => hasBeenWriter(history, bucket.name, site, startedMs));
  if (areWriters && known.every((isKnown) => isKnown === false))
    history.conflicts.push(second === true ? [first] : [first, second]);
  return true;
};

/** Deleting the newer of two versions for good must uncover the older one, in every site. */
export const deleteVersion: Action = async (session, random) => {
  const { changes, versions } = session.world.history;
  const key = `${session.tenant.name}/versions/${versions.length}`;
  const older = await putVersion(session, random, key);
  const newer = older && (await putVersion(session, random, key));
  if (older === undefined || newer === undefined) return false;
  if ([older, newer].some(({ versionId = 'null' }) => versionId === 'null')) return await look(session, key);
  const uncovering = { ...session.begin(key), value: older.label };
  newer.deletion = uncovering;
  changes.push(uncovering);
  if (!isSuccess(await session.s3('DELETE', `${key}?versionId=${newer.versionId}`))) return false;
  uncovering.returnedMs = now();
  return await look(session, key);
};
