/**
 * Repairs confirmed differences. The home's state wins, within these rules:
 *
 * - A version or a delete that a site has missed is entered into the log again, and the link delivers it in order. So a
 *   repair cannot overtake a delete that a client makes meanwhile.
 * - What only the replica has, and any lock that the home's state would weaken, is set aside as in a rejoin.
 * - A version that the replica has deleted is never brought back.
 * - A lost block is fetched from the other site, and verified by its name.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { placingsOf } from '../../../../store/catalog/bucket-classes.ts';
import { removesOnlyAtHome, weakens } from '../../../../store/catalog/object-lock.ts';
import { planRewrite } from '../../../../store/catalog/plan-versions.ts';
import { bucketCodec, classOf, sharedSettings } from '../../../../store/catalog/records/bucket.ts';
import {
  isSameRecord,
  tombstoneKey,
  type VersionName,
  type VersionRecord,
  versionCodec,
  versionKey,
} from '../../../../store/catalog/records/version.ts';
import { acceptsWrites, type ReplicatedBucket } from '../../../../store/catalog/replicated.ts';
import { readRecord, transact, unchanged } from '../../../../store/catalog/stored.ts';
import { stillPlaced } from '../../../../store/catalog/versions.ts';
import type { Kv } from '../../../../store/kv/kv.ts';
import { decodeNode, walkContent } from '../../../../store/object/content/manifest.ts';
import { WriteSession } from '../../../../store/object/content/write-session.ts';
import type { BlockLocation } from '../../../../store/replica/block-store.ts';
import { type Block, storeBlock } from '../../blocks/store-block.ts';
import type { LinkRun } from '../../link/link-run.ts';
import { setAside } from '../../link/rejoin.ts';
import { isNewer } from '../../protocol/core/merge.ts';
import { findHolderName } from '../../protocol/holding-buckets.ts';
import { findUnchanged } from '../../roles/store-roles.ts';
import type { Comparison, SettingsPair } from './compare.ts';
import { compareRecords, compareSettings, type Pair } from './differences.ts';
import { falseIfUnavailable, LocalCopy } from './local-copy.ts';
import { resendVersion, restoreVersion } from './messages.ts';

/** Resolves with sentences that say what was done, or what stands in the way. The caller checks the result. */
export async function repairVersion(comparison: Comparison, pair: Pair): Promise<string> {
  const { own, home } = pair;
  const { sites } = comparison.run.bucket;
  if (own.record === undefined) return await repairMissing(comparison, pair);
  const kinds = compareRecords(own.record, home.record);
  if (home.record === undefined || kinds.includes('content')) return await replaceContent(comparison, pair, own.record);
  const notes = kinds.length === 0 ? [] : [await replaceAttributes(comparison, own.record, home.record)];
  const fetched = (from: string) => (isDone: boolean) =>
    notes.push(isDone ? `The data was fetched from site ${from}.` : `Site ${from} cannot supply the data.`);
  if (own.hasLostBlocks)
    await restoreBlocks(comparison.run, own.record, home.record).catch(falseIfUnavailable).then(fetched(sites.home));
  if (home.hasLostBlocks)
    await comparison
      .ask(restoreVersion, { version: own.record })
      .then(Boolean, falseIfUnavailable)
      .then(fetched(sites.self));
  return notes.join(' ');
}

async function repairMissing(comparison: Comparison, { name, own }: Pair): Promise<string> {
  const { bucket, deps, call } = comparison.run;
  const { home } = bucket.sites;
  if (!own.isRemoved) {
    const { isReadable } = await comparison.ask(resendVersion, { version: name, onlyChecks: false });
    return isReadable ? `It was copied from site ${home}.` : cannotSupply(home);
  }
  if (!acceptsWrites(bucket.sites) || removesOnlyAtHome(bucket))
    return (
      'A repair neither undoes a delete nor deletes the last copy. ' +
      `Delete the version in site ${home}, and first copy it if you need it.`
    );
  await logAgain(deps.context.kv, bucket, name, call);
  return `The delete was sent to site ${home} again.`;
}

/** Handles a version that the home lacks, or that has other content there. */
async function replaceContent(comparison: Comparison, { name, home }: Pair, own: VersionRecord): Promise<string> {
  const { run } = comparison;
  const site = run.deps.source;
  const resend = async (onlyChecks: boolean) =>
    (await comparison.ask(resendVersion, { version: name, onlyChecks })).isReadable;
  if (home.record !== undefined && !(await resend(true))) return cannotSupply(site);
  const isKept = !home.isRemoved || losesLock(run, own, undefined);
  if (isKept) await setAside(run, name, { onlyIf: (now) => isSameRecord(now, own) });
  if (home.record !== undefined || home.isRemoved) await resend(false);
  if (!isKept) return `It was deleted in site ${run.bucket.sites.self}, too.`;
  return `${await setAsideNote(run)}${home.record === undefined ? '' : ` The version was copied from site ${site}.`}`;
}

/**
 * Repairs a version whose content is equal in both sites. It stays readable, because one commit replaces its record.
 */
async function replaceAttributes(comparison: Comparison, own: VersionRecord, home: VersionRecord): Promise<string> {
  const { run } = comparison;
  const taken = `The values of site ${run.deps.source} were copied.`;
  // A missed transition counts as a difference in metadata, but leaves nothing that is worth setting aside.
  const { isCold, changeCount, homeEpoch } = home;
  const hasMissedChange =
    isNewer(home, own) && !compareRecords({ ...own, isCold, changeCount, homeEpoch }, home).includes('metadata');
  if (hasMissedChange && !losesLock(run, own, home)) {
    const { isReadable } = await comparison.ask(resendVersion, { version: home, onlyChecks: false });
    if (isReadable) return taken;
  }
  const replace = ({ classId, encryption }: VersionRecord) => ({ ...home, classId, encryption });
  await setAside(run, own, { onlyIf: (now) => isSameRecord(now, own), replace });
  return `${taken} ${await setAsideNote(run)}`;
}

function losesLock({ deps }: LinkRun, own: VersionRecord, home: VersionRecord | undefined): boolean {
  return weakens(own.lock, home?.lock, deps.context.stamps.passedMs());
}

async function setAsideNote({ deps, bucket, call }: LinkRun): Promise<string> {
  const holder = await findHolderName(deps.context.kv, bucket, call);
  return `What site ${bucket.sites.self} had is now in s3://${holder} there.`;
}

function cannotSupply(site: string): string {
  return `Nothing was changed, because site ${site} cannot supply the data.`;
}

/** Writes the version's record or tombstone again as it is, so that the bucket's log has it once more. */
export function logAgain(kv: Kv, bucket: ReplicatedBucket, name: VersionName, options: CallOptions): Promise<void> {
  const attempt = async () => {
    const roles = unchanged(await findUnchanged(kv, bucket, options));
    const version = await readRecord(kv, versionCodec, versionKey(bucket.id, name), options);
    if (version !== undefined) {
      const plan = planRewrite(version, {});
      return { commit: { ...plan, expect: [roles, ...plan.expect] }, value: undefined };
    }
    const entry = await kv.get(tombstoneKey(bucket.id, name), options);
    const put = entry === undefined ? [] : [{ key: entry.key, value: entry.value }];
    const expect = [roles, ...put.map((each) => ({ kind: 'value', ...each }) as const)];
    return { commit: { expect, put }, value: undefined };
  };
  return transact(kv, attempt, options);
}

/**
 * Fetches the blocks of `own` that this site cannot read from the source of `run`, whose record is `other`. Rejects
 * with `block.unavailable` if the source has lost one of them too. The version's record protects the blocks from
 * collection.
 */
export async function restoreBlocks(run: LinkRun, own: VersionRecord, other: VersionRecord): Promise<true> {
  const { deps, bucket, call } = run;
  const { context } = deps;
  const { classId } = own;
  const { writeQuorum: quorum } = placingsOf(bucket).find((each) => classOf(each) === classId) ?? bucket;
  const local = new LocalCopy(deps, bucket.id, call);
  const downloader = deps.intakes.downloaderFor(deps.source);
  const fetch = (block: Block) => downloader.download({ ...block, classId: other.classId }, call);
  const restore = async ({ name, bytes }: Block) => {
    if (await local.canRead({ name, bytes, classId })) return;
    const session = new WriteSession(context, { classId, quorum });
    try {
      await storeBlock(session, { name, bytes }, { ...call, fetch, isBackground: true });
      await session.commit(async (guard) => {
        const expect = [stillPlaced(guard)];
        return (await context.kv.commit({ expect }, call)).committed || 'layout-moved';
      }, call);
    } finally {
      session.end();
    }
  };
  const readNode = async ({ name }: BlockLocation) => {
    await restore({ name });
    return decodeNode(await context.blocks.read({ name, classId }, call));
  };
  for await (const { ref } of walkContent(context, own, { ...call, readNode, skipsRepeats: true })) await restore(ref);
  return true;
}

export async function repairSettings(run: LinkRun, { own, home }: SettingsPair): Promise<string> {
  const site = run.deps.source;
  if (own.objectLock !== undefined && home.objectLock === undefined)
    return `A repair does not turn object lock off. Turn it on in site ${site}.`;
  const { kv } = run.deps.context;
  const attempt = async () => {
    const stored = await findUnchanged(kv, run.bucket, run.call);
    // If the link has brought newer settings meanwhile, they must stay.
    const isCurrent = compareSettings(stored.record, own).length === 0;
    const value = bucketCodec.encode({ ...stored.record, ...sharedSettings(home) });
    const commit = isCurrent ? { expect: [unchanged(stored)], put: [{ key: stored.key, value }] } : {};
    return { commit, value: `The settings of site ${site} were copied.` };
  };
  return await transact(kv, attempt, run.call);
}
