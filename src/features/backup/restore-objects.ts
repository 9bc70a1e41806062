import { CopysetError } from '../../base/errors.ts';
import { isCodedClass } from '../../contracts/storage/erasure-code.ts';
import {
  type BucketRecord,
  bucketCodec,
  bucketRange,
  classOf,
  type IncompleteRestore,
  isPartialFork,
} from '../../store/catalog/records/bucket.ts';
import { versionCodec, versionsIn } from '../../store/catalog/records/version.ts';
import { isReplicated, mayLackVersions } from '../../store/catalog/replicated.ts';
import { withRetriedReads } from '../../store/kv/retried-reads.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import { Records } from './records.ts';
import type { Repository, WorkOptions } from './repository.ts';
import { type AddBucket, closeBucket, isResumed, openBucket } from './restore-bucket.ts';
import { Restore, type Saved } from './restore-versions.ts';
import type { Damage, Snapshot } from './snapshot.ts';

export type RestoreOptions = WorkOptions & {
  /** The default is all buckets. */
  readonly bucket?: string | undefined;
  readonly prefix?: string | undefined;
  /** Another name for `bucket`. The objects then lose their ACLs, and the bucket's policy only denies. */
  readonly into?: string | undefined;
  readonly addBucket?: AddBucket | undefined;
};

/** The lists name at most 10,000 versions each. */
export type RestoreReport = {
  readonly buckets: readonly string[];
  /** The buckets that were themselves in the middle of a restore when the snapshot was taken. */
  readonly unfinished: readonly string[];
  /** The number of versions that were written, and their size. */
  readonly restored: number;
  readonly bytes: number;
  /** The number of versions that an earlier attempt has written. */
  readonly unchanged: number;
  /** The number of versions that the store now has but cannot decrypt. */
  readonly undecryptable: number;
  /** Names the keys that these versions need. */
  readonly missingKeys: string | undefined;
  /** Sentences about the settings that the buckets had in the snapshot, and do not have now. */
  readonly lostSettings: readonly string[];
  /** The last files that were not written, because another file of their folder was not restored. */
  readonly heldBack: readonly Damage[];
  readonly damage: readonly Damage[];
  readonly damagedVersions: number;
};

/**
 * Rejects with `not_found` if the snapshot has no such bucket, and with `precondition_failed` if the store has one of
 * that name. Damage does not end the restore; the report lists it.
 */
export async function restoreObjects(
  repository: Repository,
  snapshot: Snapshot,
  store: ObjectContext,
  options: RestoreOptions,
): Promise<RestoreReport> {
  const context = { ...store, kv: withRetriedReads(store.kv, store.clock) };
  const { prefix = '', into } = options;
  const call = { signal: options.signal };
  if (snapshot.scope !== 'store')
    throw new CopysetError('request.invalid', 'This is a copy of a catalog, not a backup');
  if (into !== undefined && options.bucket === undefined)
    throw new CopysetError('request.invalid', 'Only a single bucket can be restored under another name');
  // Reading the records can take minutes, so a name that is taken is refused first.
  const { bucket: chosen } = options;
  const source = { url: repository.files.fullUrl ?? repository.files.url, snapshot: snapshot.id, prefix };
  if (chosen !== undefined) await isResumed(context.kv, into ?? chosen, { ...source, bucket: chosen }, call);
  await repository.packs.refresh(call);
  using records = new Records(repository);
  await records.load(snapshot, call);
  const buckets = await chooseBuckets(records, options);
  const restore = new Restore(context, repository.packs.reader(call), await records.bucketNames(call), options);
  const sizeDecoder = versionCodec.only('bytes');
  let hasVersions = false;
  for (const { id } of buckets)
    for await (const { value } of records.existing(versionsIn(id, prefix), call)) {
      hasVersions = true;
      restore.progress.total += sizeDecoder.decode(value).bytes;
    }
  if (prefix !== '' && !hasVersions)
    throw new CopysetError('not_found', `This backup has no object whose key begins with "${prefix}"`, {
      details: { hint: 'check the prefix, or choose another backup with --at' },
    });
  const pairs: BucketPair[] = [];
  for (const saved of buckets) {
    const task = { ...source, saved, name: into ?? saved.name, isWholeStore: chosen === undefined };
    const opened = await openBucket(context, { ...task, addBucket: options.addBucket }, call);
    const pair = { saved, restored: opened.bucket.record };
    pairs.push(pair);
    // The first object can take long, and the caller waits to learn that the request was accepted.
    options.onProgress?.({ ...restore.progress });
    const versions = () => savedVersions(records, saved, options);
    if (opened.state === 'finished') {
      await restore.checkAll(opened, versions());
      continue;
    }
    const [damagedBefore, heldBackBefore] = [restore.damage.count, restore.heldBack.count];
    await restore.addAll(opened, versions);
    await context.kv.requireSameIncarnation(call);
    const damaged = restore.damage.count - damagedBefore;
    const incomplete = markOf(saved, snapshot, damaged + restore.heldBack.count - heldBackBefore);
    await closeBucket(context, { ...pair, isDamaged: damaged > 0, incomplete }, call);
  }
  await records.requireAll(call);
  const unfinished = buckets
    .filter((saved) => (saved.restore ?? saved.incompleteRestore) !== undefined)
    .map(({ name }) => name);
  const { counts, damage, keys } = restore;
  return {
    ...counts,
    unfinished,
    buckets: buckets.map(({ name }) => into ?? name),
    damage: damage.named,
    damagedVersions: damage.count,
    heldBack: restore.heldBack.named,
    lostSettings: describeLostSettings(pairs),
    missingKeys: keys.missing.size === 0 ? undefined : keys.describeMissing(),
  };
}

/** Returns undefined if the restore of a bucket has left nothing out. */
function markOf(saved: BucketRecord, { id }: Snapshot, missingVersions: number): IncompleteRestore | undefined {
  // The objects that an earlier restore has left out need not lie under the prefix of this one.
  if ((saved.restore ?? saved.incompleteRestore) !== undefined)
    return { snapshot: saved.incompleteRestore?.snapshot ?? id };
  return missingVersions === 0 ? undefined : { snapshot: id, missingVersions };
}

/** Returns all buckets of the snapshot, or the named one. A fork that was being filled or removed does not count. */
export async function chooseBuckets(records: Records, { bucket, signal }: RestoreOptions): Promise<BucketRecord[]> {
  const saved = await Array.fromAsync(records.existing(bucketRange, { signal }), ({ value }) =>
    bucketCodec.decode(value),
  );
  const all = saved.filter((each) => !isPartialFork(each));
  const chosen = all.filter(({ name }) => name === (bucket ?? name));
  if (chosen.length > 0 || bucket === undefined) return chosen;
  const names = all.map(({ name }) => name).join(', ');
  throw new CopysetError('not_found', `This backup has no bucket ${bucket}. It has: ${names || 'none'}`, {
    details: { hint: '`copyset backup ls` lists the other backups' },
  });
}

export async function* savedVersions(
  records: Records,
  { id, name }: BucketRecord,
  { prefix = '', into = name, signal }: RestoreOptions,
): AsyncGenerator<Saved> {
  let previousKey: string | undefined;
  for await (const { key, value } of records.existing(versionsIn(id, prefix), { signal })) {
    const version = { ...versionCodec.decode(value), ...(into !== name && { acl: undefined }) };
    yield { key, value, version, isCurrent: version.key !== previousKey };
    previousKey = version.key;
  }
}

type BucketPair = { readonly saved: BucketRecord; readonly restored: BucketRecord };

type Loss = { readonly applies: (pair: BucketPair) => boolean; readonly describe: (buckets: string) => string };

const hasEnabledRule = ({ lifecycle }: BucketRecord) => lifecycle?.rules.some(({ isEnabled }) => isEnabled) === true;
const prunes = ({ checkpointRules = [] }: BucketRecord) => checkpointRules.some(({ keep }) => keep !== undefined);
const isCoded = (bucket: BucketRecord) => isCodedClass(classOf(bucket));

const losses: readonly Loss[] = [
  {
    applies: ({ saved }) => mayLackVersions(saved),
    describe: (buckets) =>
      `Objects may be missing from ${buckets}, because the backup was made while the site's copy was being scanned ` +
      'or was out of date. Prefer another snapshot, or the backups of another site.',
  },
  {
    applies: ({ saved, restored }) =>
      hasEnabledRule(saved) && restored.lifecycle !== undefined && !hasEnabledRule(restored),
    describe: (buckets) =>
      `The lifecycle rules of ${buckets} are disabled, so that they do not delete what was restored. Nothing expires ` +
      'there until you enable them with PutBucketLifecycleConfiguration.',
  },
  {
    applies: ({ saved, restored }) => prunes(saved) && restored.checkpointRules !== undefined && !prunes(restored),
    describe: (buckets) =>
      `The checkpoint rules of ${buckets} have no --keep, so that they do not delete what was restored. Set it again ` +
      'with `copyset checkpoint rule`.',
  },
  {
    applies: ({ saved, restored }) => isReplicated(saved) && !isReplicated(restored),
    describe: (buckets) => `No other site has a replica of ${buckets}; see \`copyset bucket replicate\`.`,
  },
  {
    applies: ({ saved, restored }) => isCoded(saved) && !isCoded(restored),
    describe: (buckets) =>
      `The store keeps whole copies of ${buckets}, but the original had an erasure code; see ` +
      '`copyset bucket placement`.',
  },
  {
    applies: ({ saved, restored }) => saved.cold !== undefined && restored.cold === undefined,
    describe: (buckets) =>
      `The cold objects of ${buckets} are in the ordinary placement, but the original had a cold one. They move when ` +
      'you add one with `copyset bucket placement --cold`.',
  },
  {
    applies: ({ saved, restored }) => !isCoded(saved) && restored.copies < saved.copies,
    describe: (buckets) => `The store keeps fewer copies of ${buckets} than the original had.`,
  },
];

const maxNamedBuckets = 10;

/** Tells the operator what restored buckets no longer do. It compares records, so a repeated restore says the same. */
function describeLostSettings(pairs: readonly BucketPair[]): string[] {
  return losses.flatMap(({ applies, describe }) => {
    const names = pairs.filter(applies).map(({ restored }) => restored.name);
    const more = names.length > maxNamedBuckets ? ` and ${names.length - maxNamedBuckets} more` : '';
    const noun = names.length === 1 ? 'bucket' : 'buckets';
    return names.length === 0 ? [] : describe(`${noun} ${names.slice(0, maxNamedBuckets).join(', ')}${more}`);
  });
}
