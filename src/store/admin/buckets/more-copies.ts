/** Gives buckets more copies when the store has more failure domains, and reports those that still have too few. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { cmd, sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import { hourMs } from '../../../base/units.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import { isCodedClass } from '../../../contracts/storage/erasure-code.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import { quorumFor } from '../../catalog/bucket-classes.ts';
import { placeBucket } from '../../catalog/buckets.ts';
import { type BucketRecord, classOf, isPartialFork } from '../../catalog/records/bucket.ts';
import { readConversions } from '../../catalog/records/move.ts';
import type { VolumeEntry } from '../../catalog/records/volume-entry.ts';
import { copiesFor, usualCopies } from '../../replica/core/default-copies.ts';
import type { Feature, Host } from '../feature.ts';
import { staysHalfEmpty } from './conversion-space.ts';

type Dependencies = Pick<Host, 'storage' | 'store' | 'runner' | 'log'>;

const roundPauseMs = 5_000;
const firstRetryMs = 60_000;
/** Each conversion is a job of its own, and the estimate of the space for a bucket includes all of them. */
const maxConversions = 16;

export function startMoreCopies(deps: Dependencies): Feature {
  const { store, runner } = deps;
  if (store.copiesSource === 'domains') {
    const raiser = new CopyRaiser(deps);
    const rules = {
      on: 'coordinator',
      withOldCatalog: 'pause',
      pauseMs: roundPauseMs,
      stalledAfterMs: 24 * hourMs,
    } as const;
    runner.every('search for too few copies', rules, (call) => raiser.round(call));
  }
  const report = async (_: unknown, call: CallOptions) => {
    const { wanted, buckets } = await findShortfall(deps, call);
    return { fields: {}, issues: [...ofDefault(deps), ...ofBuckets(deps, buckets, wanted)] };
  };
  return { service: {}, report };
}

function activeVolumes({ storage }: Dependencies): VolumeEntry[] {
  return storage.registry.all().flatMap(({ entry }) => (entry.state === 'active' ? entry : []));
}

const mayHaveTooFew = (bucket: BucketRecord) =>
  bucket.hasChosenCopies !== true && !isCodedClass(classOf(bucket)) && bucket.copies < usualCopies;

/** Finds the buckets whose number of copies nobody has chosen, and is lower than the volumes allow. */
async function findShortfall(deps: Dependencies, call: CallOptions) {
  const { storage, store } = deps;
  const { copiesSource, bucketDefaults } = storage.context;
  const possible = copiesFor(activeVolumes(deps));
  const wanted = copiesSource === 'chosen' ? Math.min(bucketDefaults.copies, possible) : possible;
  // Earlier releases recorded no choice, but a number other than the store's can only have come from one.
  const isDefault = ({ copies }: BucketRecord) => store.copiesSource === 'domains' || copies === store.copies;
  const candidates = await storage.context.buckets.where(mayHaveTooFew, call);
  return { wanted, buckets: candidates.filter((bucket) => bucket.copies < wanted && isDefault(bucket)) };
}

/** Copies in a storage engine cost money and time, and its free space is often unknown. */
function hasEngines(deps: Dependencies): boolean {
  return activeVolumes(deps).some(({ path }) => isUrl(path));
}

function hasRule(bucket: BucketRecord): boolean {
  return classOf(bucket) !== bucket.copies;
}

class CopyRaiser {
  readonly #deps: Dependencies;
  /** The buckets that did not fit. Finding that out reads all their records, so the pauses between attempts grow. */
  #tooLarge = { buckets: new Set<BucketId>(), epoch: 0, untilMs: 0, pauseMs: 0 };

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  async round(call: CallOptions): Promise<void> {
    const { storage, log } = this.#deps;
    const { kv, stamps } = storage.context;
    if (hasEngines(this.#deps)) return;
    const { wanted: copies, buckets } = await findShortfall(this.#deps, call);
    if (buckets.length === 0) return;
    if (activeVolumes(this.#deps).some(({ id }) => !storage.registry.isAvailable(id))) return;
    // The free space of a disk says little while blocks are moving to it.
    if ((await storage.layouts.refreshAll(call)).some(({ moving }) => moving.size > 0)) return;
    const layout = await storage.layouts.current(copies, call);
    const tooLarge = this.#knownAsTooLarge(layout.epoch);
    let conversions = (await readConversions(kv, call)).size;
    for (const bucket of buckets) {
      if (conversions >= maxConversions) return;
      if (hasRule(bucket) || bucket.restore !== undefined || isPartialFork(bucket) || tooLarge.has(bucket.id)) continue;
      if (!(await staysHalfEmpty(storage, bucket, layout, call))) {
        tooLarge.add(bucket.id);
        continue;
      }
      const placement = { classId: copies, copies, writeQuorum: quorumFor(bucket, copies) };
      try {
        await placeBucket(kv, bucket.name, { placement, stamp: stamps.next().stamp, expected: bucket }, call);
      } catch (error) {
        if (isCopysetError(error, 'not_found', 'conflict')) continue;
        throw error;
      }
      log.info('A bucket gets more copies, because the store has more failure domains.', {
        bucket: bucket.name,
        copies,
      });
      conversions += 1;
    }
  }

  #knownAsTooLarge(epoch: number): Set<BucketId> {
    const nowMs = this.#deps.storage.repair.clock.monotonicMs();
    const known = this.#tooLarge;
    if (epoch === known.epoch && nowMs < known.untilMs) return known.buckets;
    const pauseMs = epoch === known.epoch ? Math.min(2 * known.pauseMs, hourMs) : firstRetryMs;
    this.#tooLarge = { buckets: new Set(), epoch, untilMs: nowMs + pauseMs, pauseMs };
    return this.#tooLarge.buckets;
  }
}

const printCopies = (copies: number) => counted(copies, 'copy', 'copies');

function ofDefault(deps: Dependencies): Issue[] {
  const { copiesSource, bucketDefaults } = deps.storage.context;
  const { copies } = bucketDefaults;
  const possible = copiesFor(activeVolumes(deps));
  if (copiesSource !== 'fixed' || copies >= possible) return [];
  const message =
    `New buckets get ${printCopies(copies)}, although there are failure domains for ${possible}. Set the option ` +
    `\`replicas\` to ${possible} on every server of the store, and restart. To keep the number, set it to ${copies}.`;
  return [issue('bucket.few_copies', {}, message)];
}

function ofBuckets(deps: Dependencies, buckets: readonly BucketRecord[], wanted: number): Issue[] {
  const [first, ...others] = buckets;
  if (first === undefined) return [];
  const { name, copies } = first;
  const rises = deps.store.copiesSource === 'domains' && !hasEngines(deps) && !hasRule(first);
  return [
    issue(
      'bucket.few_copies',
      { buckets: buckets.map((each) => each.name) },
      (offer) =>
        `Bucket ${name} has ${printCopies(copies)}, although there are failure domains for ${wanted}. ` +
        (rises ? 'It gets more by itself once the volumes are balanced, if they would stay under half full. ' : '') +
        `To raise the number now, run ${offer(sh`copyset bucket placement ${name} --copies ${wanted}`)}. ` +
        `To keep it, run ${offer(sh`copyset bucket placement ${name} --copies ${copies}`)}.` +
        (others.length === 0 ? '' : ` ${cmd`copyset bucket ls`} shows ${counted(others.length, 'more such bucket')}.`),
    ),
  ];
}
