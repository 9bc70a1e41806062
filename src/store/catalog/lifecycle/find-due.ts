/**
 * Finds the versions and uploads that lifecycle rules remove or make cold. It changes nothing, and its memory use does
 * not depend on the number of keys or versions. Each removal has a *basis*: the expectations under which the decision
 * stays true.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { Steps } from '../../../base/async/steps.ts';
import { compareBytes, successor, utf8 } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import type { Expectation, Kv } from '../../kv/kv.ts';
import { keepsVersions, stillCurrent } from '../find-version.ts';
import { protectionOf } from '../object-lock.ts';
import type { BucketRecord } from '../records/bucket.ts';
import type { Lifecycle, LifecycleRule } from '../records/lifecycle.ts';
import { type VersionRecord, versionCodec, versionsIn, versionsOf } from '../records/version.ts';
import { emptyRange, type Scanned, scanRecords, unchanged } from '../stored.ts';
import { type UploadRecord, uploadCodec, uploadsIn } from '../uploads.ts';
import { CommittedObjects } from './committed.ts';
import {
  type Expiration,
  hasTransitions,
  isActive,
  markerExpiration,
  noncurrentExpiration,
  noncurrentTransition,
  objectExpiration,
  objectTransition,
  uploadExpiration,
} from './rules.ts';

export type DueVersion = Expiration & {
  /**
   * - `current`: the object is deleted as by a client, so a bucket with versioning gets a delete marker.
   * - `noncurrent`: the version is deleted permanently.
   * - `marker`: the delete marker is removed, because it hides no version.
   */
  readonly kind: 'current' | 'noncurrent' | 'marker';
  readonly version: VersionRecord;
  /** Object lock keeps a noncurrent version for now, or a current one belongs to a checkpoint or to a hub. */
  readonly isProtected: boolean;
  readonly basis: readonly Expectation[];
};

/** A transition loses nothing, so it needs no basis but the version itself. */
export type DueTransition = Expiration & { readonly kind: 'current' | 'noncurrent'; readonly version: Version };

export type DueUpload = Expiration & { readonly upload: Scanned<UploadRecord> };

export type DueQuery = CallOptions & {
  readonly lifecycle: Lifecycle;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly nowMs: number;
  /** The scan of versions begins after this object key. */
  readonly after?: string | undefined;
};

/** One version that the scan has read. It has a `transition` only if it is not removed. */
export type ScanStep = {
  readonly key: string;
  readonly due: DueVersion | undefined;
  readonly transition?: DueTransition | undefined;
};

/** A commit can hold this many expectations about newer versions. */
const maxWitnesses = 32;

/** Yields a step for each version under the prefixes of the rules, in the order of the object keys. */
export async function* scanVersions(kv: Kv, bucket: BucketRecord, query: DueQuery): AsyncGenerator<ScanStep> {
  const start = query.after === undefined ? new Uint8Array(0) : versionsOf(bucket.id, query.after).to;
  const steps = new Steps(query.clock);
  const committed = new CommittedObjects(kv, bucket);
  const sparing = async (step: ScanStep): Promise<ScanStep> =>
    step.due?.kind === 'current' && (await committed.has(step.due.version, query))
      ? { ...step, due: { ...step.due, isProtected: true } }
      : removalFirst(step);
  for (const prefix of prefixesOf(
    query.lifecycle.rules.filter((rule) => expiresVersions(rule) || hasTransitions(rule)),
  )) {
    if (steps.isPauseDue()) await steps.pause(query);
    const { from, to } = versionsIn(bucket.id, prefix);
    if (compareBytes(start, to) >= 0) continue;
    const range = { from: compareBytes(start, from) > 0 ? start : from, to };
    let history: KeyHistory | undefined;
    for await (const version of scanRecords(kv, versionCodec, range, { signal: query.signal })) {
      if (steps.isPauseDue()) await steps.pause(query);
      if (history?.key === version.record.key) yield removalFirst(history.add(version));
      else {
        if (history !== undefined) yield await sparing(history.end());
        history = new KeyHistory(bucket, query, version);
      }
    }
    if (history !== undefined) yield await sparing(history.end());
  }
}

export async function* findDueUploads(kv: Kv, bucket: BucketRecord, query: DueQuery): AsyncGenerator<DueUpload> {
  const { lifecycle, nowMs, signal } = query;
  const steps = new Steps(query.clock);
  for (const prefix of prefixesOf(lifecycle.rules.filter((rule) => rule.abortUploadsAfterDays !== undefined))) {
    if (steps.isPauseDue()) await steps.pause(query);
    for await (const upload of scanRecords(kv, uploadCodec, uploadsIn(bucket.id, prefix), { signal })) {
      if (steps.isPauseDue()) await steps.pause(query);
      const expiration = uploadExpiration(lifecycle, upload.record);
      if (expiration !== undefined && expiration.atMs <= nowMs) yield { ...expiration, upload };
    }
  }
}

function removalFirst(step: ScanStep): ScanStep {
  return step.transition !== undefined && step.due?.isProtected === false ? { ...step, transition: undefined } : step;
}

function expiresVersions(rule: LifecycleRule): boolean {
  const limits = [rule.expireAfterDays, rule.expireAtMs, rule.noncurrentDays, rule.keptNoncurrentVersions];
  return rule.removesExpiredMarkers === true || limits.some((limit) => limit !== undefined);
}

/** Returns the prefixes of the active rules in the order of the catalog, without those that another one covers. */
function prefixesOf(rules: readonly LifecycleRule[]): string[] {
  const all = rules.filter(isActive).map(({ prefix = '' }) => ({ prefix, bytes: utf8(prefix) }));
  const kept: string[] = [];
  for (const { prefix } of all.sort((left, right) => compareBytes(left.bytes, right.bytes))) {
    const last = kept.at(-1);
    if (last === undefined || !prefix.startsWith(last)) kept.push(prefix);
  }
  return kept;
}

type Version = Scanned<VersionRecord>;

/**
 * Judges the versions of one key, from newest to oldest. The current version is judged last, when it is known whether
 * it is the only one.
 */
class KeyHistory {
  readonly key: string;
  readonly #bucket: BucketRecord;
  readonly #query: DueQuery;
  readonly #current: Version;
  /** The newest versions that stay. If a client deletes one, an older version may be current again, or be needed. */
  readonly #witnesses: Expectation[];
  #successor: Version;
  #kept = 0;

  constructor(bucket: BucketRecord, query: DueQuery, current: Version) {
    this.key = current.record.key;
    this.#bucket = bucket;
    this.#query = query;
    this.#current = current;
    this.#successor = current;
    this.#witnesses = [unchanged(current)];
  }

  add(version: Version): ScanStep {
    const { record } = version;
    // The clocks of two nodes or sites may differ, so the successor can have the earlier time.
    const sinceMs = Math.max(this.#successor.record.modifiedAtMs, record.modifiedAtMs);
    this.#successor = version;
    // Without versioning, an older version is the loser of a conflict between sites, which a person must resolve.
    if (!keepsVersions(this.#bucket)) return { key: this.key, due: undefined };
    const { lifecycle } = this.#query;
    const age = { sinceMs, newer: this.#kept };
    const expiration = noncurrentExpiration(lifecycle, record, age);
    const step = this.#step('noncurrent', version, expiration, () => [unchanged(version), ...this.#witnesses]);
    if (step.due === undefined && ++this.#kept < maxWitnesses) this.#witnesses.push(unchanged(version));
    return this.#withTransition(step, 'noncurrent', version, () => noncurrentTransition(lifecycle, record, age));
  }

  end(): ScanStep {
    const current = this.#current;
    const { lifecycle } = this.#query;
    const versions = () => versionsOf(this.#bucket.id, this.key);
    const isCurrent = () => stillCurrent(this.#bucket, { versions: versions(), current });
    if (!current.record.isDeleteMarker) {
      const step = this.#step('current', current, objectExpiration(lifecycle, current.record), isCurrent);
      return this.#withTransition(step, 'current', current, () => objectTransition(lifecycle, current.record));
    }
    const expiration = this.#successor === current ? markerExpiration(lifecycle, current.record) : undefined;
    const isAlone = () => [...isCurrent(), emptyRange({ from: successor(current.key), to: versions().to })];
    return this.#step('marker', current, expiration, isAlone);
  }

  #withTransition(step: ScanStep, kind: DueTransition['kind'], version: Version, find: () => Expiration | undefined) {
    const { isCold, isDeleteMarker } = version.record;
    const found = isCold === true || isDeleteMarker ? undefined : find();
    return found === undefined || found.atMs > this.#query.nowMs
      ? step
      : { ...step, transition: { ...found, kind, version } };
  }

  #step(
    kind: DueVersion['kind'],
    { record: version }: Version,
    expiration: Expiration | undefined,
    basis: () => readonly Expectation[],
  ): ScanStep {
    const { nowMs } = this.#query;
    if (expiration === undefined || expiration.atMs > nowMs) return { key: this.key, due: undefined };
    const isProtected = kind !== 'current' && protectionOf(version.lock, { nowMs }) !== undefined;
    return { key: this.key, due: { ...expiration, kind, version, isProtected, basis: basis() } };
  }
}
