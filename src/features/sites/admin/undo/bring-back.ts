/**
 * Creates a deleted bucket again, with its settings and its roles. It gets a new id, because logs, tombstones and
 * uploads of the old one may be left. The settings are part of the commit that creates it, so no object is ever in it
 * without its policy.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { type BucketId, newId } from '../../../../base/ids.ts';
import { cmd } from '../../../../base/shell.ts';
import { storedAs } from '../../../../store/catalog/bucket-travel.ts';
import { addBucket } from '../../../../store/catalog/buckets.ts';
import { flagField, recordField, textField } from '../../../../store/catalog/codec/fields.ts';
import { defineRecord, type RecordOf, required } from '../../../../store/catalog/codec/record.ts';
import { readKeptBucket } from '../../../../store/catalog/deleted-buckets.ts';
import { type BucketRecord, bucketCodec, bucketKey, lastingIdOf } from '../../../../store/catalog/records/bucket.ts';
import { beingDeleted, isReplica, sitesOf } from '../../../../store/catalog/replicated.ts';
import { settingsUnder } from '../../../../store/catalog/saved-settings.ts';
import { readRecord } from '../../../../store/catalog/stored.ts';
import { checkBucketName, refuseReservedName } from '../../../../store/object/names.ts';
import { answering, ask, isMember, isSiteFailure, type PeerMethod } from '../../peers.ts';
import type { SiteParts } from '../../protocol/parts.ts';
import { setRoles } from '../../roles/bucket-sites.ts';
import { protectNewBucket } from '../../roles/protect.ts';

const requestFields = {
  /** The caller's record of the deleted bucket. */
  deleted: required(1, recordField(bucketCodec)),
  name: required(2, textField),
  onlyChecks: required(3, flagField),
};
type Request = RecordOf<typeof requestFields>;

export const bringBackAtHome = {
  name: 'bring-back',
  request: defineRecord('request for a deleted bucket', 1, requestFields),
  answer: defineRecord('answer about a deleted bucket', 1, {}),
};

export function serveReturns(parts: SiteParts): PeerMethod {
  return answering(bringBackAtHome, async (request, peer, options) => {
    const { name, sites } = request.deleted;
    if (sites === undefined || !sitesOf(sites).includes(peer.name))
      throw new CopysetError('site.refused', `Site ${peer.name} had no copy of bucket ${name}`);
    await createAgain(parts, request, options);
    return {};
  });
}

/**
 * Has the bucket's former home create it, and resolves with notes for the operator. It can be repeated. Rejects with
 * `already_exists` if another bucket has the name.
 *
 * A home that does not answer may have given the name to a new bucket. So this site steps in only if it is the group's
 * home, or if that site has left the group.
 */
export async function bringBack(parts: SiteParts, request: Request, options: CallOptions): Promise<string[]> {
  const { name, sites } = request.deleted;
  const group = await parts.readGroup(options);
  const createHere = () => createAgain(parts, request, options).then(() => []);
  if (group === undefined || sites === undefined || sites.home === group.self.name || !isMember(group, sites.home))
    return await createHere();
  const home = { peers: parts.peers, site: sites.home };
  try {
    // Unlike the second call, this one cannot have created the bucket if it fails.
    await ask(home, bringBackAtHome, { ...request, onlyChecks: true }, options);
  } catch (cause) {
    if (!isSiteFailure(cause) || !['site.unreachable', 'timeout'].includes(cause.code)) throw cause;
    if (group.home !== group.self.name) {
      const advice = `If that site is lost, first run ${cmd`copyset site take-over --force`} here`;
      const message = `This command needs site ${home.site}, the home of bucket ${name}. ${cause.message}. ${advice}`;
      throw new CopysetError(cause.code, message, { cause });
    }
    const alone = { ...request, deleted: { ...request.deleted, sites: undefined } };
    await createAgain(parts, alone, options);
    const lost = [sites.readsLatest && '`--reads latest`', sites.keepsLostStandby && '`--standby-loss wait`'];
    return [
      `Site ${home.site} does not answer, so the bucket is unprotected until it returns.`,
      ...lost.flatMap((flag) => (flag ? `Then set ${flag} again, with \`copyset bucket replicate\`.` : [])),
    ];
  }
  if (!request.onlyChecks) await ask(home, bringBackAtHome, request, options);
  return [];
}

async function createAgain(parts: SiteParts, { deleted, name, onlyChecks }: Request, options: CallOptions) {
  const { kv } = parts.context;
  checkBucketName(name);
  if (name !== deleted.name) refuseReservedName(name);
  const found = (await readRecord(kv, bucketCodec, bucketKey(name), options))?.record;
  if (found?.sites?.isDeleting === true) throw beingDeleted(name);
  if (found !== undefined && !isReturnOf(found, { name: deleted.name, lastingId: lastingIdOf(deleted) }))
    throw nameInUse(name);
  if (onlyChecks) return;
  const bucket = found ?? (await newRecord(parts, deleted, name, options));
  if (found === undefined) await addBucket(kv, bucket, { ...options, isLimited: true });

  const group = await parts.readGroup(options);
  const { sites } = deleted;
  if (group === undefined || sites === undefined || isReplica(bucket)) return;
  const others = sitesOf(sites).filter((site) => site !== group.self.name && isMember(group, site));
  if (others[0] === undefined) return;
  const { readsLatest, failsOverAutomatically, keepsLostStandby } = sites;
  const change = { sites: others, standby: others[0], readsLatest, failsOverAutomatically, keepsLostStandby };
  await setRoles(parts, { group, name, change }, options);
  await protectNewBucket(parts, { ...bucket, createdAtMs: parts.context.stamps.nowMs() }, group, options);
}

async function newRecord({ context }: SiteParts, deleted: BucketRecord, name: string, options: CallOptions) {
  // Each site chooses how it stores a bucket, so only its own record counts for that.
  const own = await readKeptBucket(context.kv, deleted.id, options);
  return {
    ...settingsUnder(name, deleted),
    ...storedAs(own ?? context.bucketDefaults),
    id: newId<BucketId>(context.random),
    name,
    undoOf: name === deleted.name ? undefined : lastingIdOf(deleted),
  } satisfies BucketRecord;
}

/** Whether `bucket` is the deleted one, brought back under its own name or under another. */
export function isReturnOf(bucket: BucketRecord, deleted: { readonly name: string; readonly lastingId: BucketId }) {
  return deleted.lastingId === (bucket.name === deleted.name ? lastingIdOf(bucket) : bucket.undoOf);
}

export function nameInUse(name: string): CopysetError {
  return new CopysetError('already_exists', `Another bucket is named ${name}. Choose a free name with --into`);
}
