/** Works out which blocks this machine must keep for a list of pins. If not all fit, the earlier pins go first. */

import type { CallOptions } from '../../base/async/abort.ts';
import { eachInSteps } from '../../base/async/steps.ts';
import type { Clock } from '../../base/clock.ts';
import { isCopysetError } from '../../base/errors.ts';
import type { BlockName } from '../../contracts/storage/block-name.ts';
import { bucketCodec, bucketKey } from '../../store/catalog/records/bucket.ts';
import { type VersionRecord, versionsIn } from '../../store/catalog/records/version.ts';
import { type KeyRange, readRecord } from '../../store/catalog/stored.ts';
import { maxCachedBlocks, spaceFor } from '../../store/disk-cache/block-cache.ts';
import type { Kv } from '../../store/kv/kv.ts';
import { storedBytes } from '../../store/object/encryption/read-plain.ts';
import type { Fetcher, Located, Wanted } from './fetcher.ts';
import { MissingBlocks } from './missing-blocks.ts';
import { currentVersions, type PinPath } from './site/pin-path.ts';

export type Pin = PinPath & {
  readonly isFromSite?: boolean;
  /** The machine keeps only the blocks for which it ranks first in its fleet, and the manifests that name the rest. */
  readonly isShared?: boolean;
};

export type Plan = Pin & {
  readonly range: KeyRange | undefined;
  readonly blocks: ReadonlyMap<BlockName, Wanted>;
  /** The size of `blocks`. */
  readonly bytes: number;
  /** The user of the plan must fill this count, and keep it current. */
  readonly missing: MissingBlocks;
  /** The next three fields count what `blocks` lacks. This is the size of the objects whose manifests are missing. */
  readonly unknownBytes: number;
  /** There is no space for these bytes. */
  readonly excessBytes: number;
  /** The size of the objects that only the upstream can serve. */
  readonly uncacheableBytes: number;
};

/** `neededBytes` is the space that all pins would take, and `blocks` has those that fit. */
export type Plans = {
  plans: Plan[];
  blocks: Map<BlockName, Wanted>;
  takenBytes: number;
  neededBytes: number;
  hasTooManyBlocks?: true;
};

/** A pinned block takes about three times as much memory as one that is only cached. */
export const maxPinnedBlocks = maxCachedBlocks / 2;

type Dependencies = { readonly kv: Kv; readonly fetcher: Fetcher; readonly clock: Clock };

/** With `isLocal`, no manifest is fetched. `maxBytes` is the disk space that all pins may take. */
export type PlanOptions = CallOptions & { readonly isLocal: boolean; readonly maxBytes: number };

export function noPlans(): Plans {
  return { plans: [], blocks: new Map(), takenBytes: 0, neededBytes: 0 };
}

export async function planPins(deps: Dependencies, pins: readonly Pin[], options: PlanOptions): Promise<Plans> {
  const all = noPlans();
  for (const pin of pins) all.plans.push(await addPin(deps, pin, all, options));
  return all;
}

async function addPin({ kv, fetcher, clock }: Dependencies, pin: Pin, all: Plans, options: PlanOptions): Promise<Plan> {
  const bucket = (await readRecord(kv, bucketCodec, bucketKey(pin.bucket), options))?.record;
  const lacking = { unknownBytes: 0, excessBytes: 0, uncacheableBytes: 0 };
  const own = new Map<BlockName, Wanted>();
  const missing = new MissingBlocks(own, fetcher.cache);
  if (bucket === undefined) return { ...pin, ...lacking, range: undefined, blocks: own, bytes: 0, missing };
  const range = versionsIn(bucket.id, pin.prefix);
  let ownBytes = 0;
  for await (const version of currentVersions(kv, range, options)) {
    if (!isCacheable(version)) {
      lacking.uncacheableBytes += version.bytes;
      continue;
    }
    const need = await measure(fetcher, { ...pin, bucket: bucket.id, version }, all, options).catch(
      (error: unknown) => {
        if (options.isLocal && isCopysetError(error, 'block.missing', 'site.unreachable')) return undefined;
        throw error;
      },
    );
    if (need === undefined) {
      if (!pin.isShared) all.neededBytes += version.bytes;
      lacking.unknownBytes += version.bytes;
      continue;
    }
    const { blocks, bytes, space, areTooMany, fits } = need;
    all.neededBytes += space;
    if (areTooMany) all.hasTooManyBlocks = true;
    if (!fits) {
      // Even if only a manifest does not fit, the pin must not count as complete.
      lacking.excessBytes += bytes || space;
      continue;
    }
    all.takenBytes += space;
    await eachInSteps(clock, blocks.values(), (block) => {
      if (!all.blocks.has(block.name)) all.blocks.set(block.name, block);
      if (!own.has(block.name)) ownBytes += block.bytes ?? 0;
      own.set(block.name, block);
    });
  }
  return { ...pin, ...lacking, range, blocks: own, bytes: ownBytes, missing };
}

/** The upstream withholds the blocks of objects with SSE-C. */
function isCacheable({ encryption, blocks, manifest }: VersionRecord): boolean {
  return encryption === undefined || manifest !== undefined || blocks.length > 0;
}

/**
 * Finds the distinct blocks that this machine would keep of a version, and the space that they would add. Blocks beyond
 * the limits are only counted, so the space of a version that does not fit may include repeats.
 */
async function measure(fetcher: Fetcher, object: Located & Pick<Pin, 'isShared'>, all: Plans, options: PlanOptions) {
  const need = { blocks: new Map<BlockName, Wanted>(), bytes: 0, space: 0, areTooMany: false, fits: true };
  let count = all.blocks.size;
  const isKept = ({ name }: Wanted) => !object.isShared || fetcher.fleet?.ranksFirst(name);
  let lastNodes: readonly Wanted[] = [];
  const isNewNode = ({ name }: Wanted) => !lastNodes.some((node) => node.name === name);
  for await (const { nodes, blocks } of fetcher.pagesOf(
    object,
    { from: 0, to: storedBytes(object.version) },
    options,
  )) {
    for (const block of [...nodes.filter(isNewNode), ...blocks.filter(isKept)]) {
      const { name, bytes } = block;
      need.bytes += bytes ?? 0;
      if (!need.blocks.has(name) && !all.blocks.has(name)) {
        count += 1;
        need.space += spaceFor(bytes ?? fetcher.cache.sizeOf(name) ?? 0);
      }
      if (need.fits) need.blocks.set(name, block);
      need.areTooMany = count > maxPinnedBlocks;
      need.fits = !need.areTooMany && all.takenBytes + need.space <= options.maxBytes;
    }
    lastNodes = nodes;
  }
  return need;
}
