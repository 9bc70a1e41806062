/**
 * Follows every version through every commit of every site. It knows which request made a commit, and otherwise reads
 * only the records, so it shares no logic with replication. The rules:
 *
 * - Only a request creates a version. Its id is new, and it becomes the current version in its site.
 * - A version leaves a site only if a request has removed it in some site, or if it is set aside.
 * - A version is set aside, and a removed version returns to a site, only if risks.ts has a reason.
 * - A site concludes that it was restored only if it was.
 * - A copy stops being replicated and stays writable only through `--stop`, which needs force unless it is dropped.
 */
import { isDeepStrictEqual } from 'node:util';
import { keyPrefixes } from '../../../src/store/catalog/codec.ts';
import { type BucketRecord, bucketCodec, bucketKey } from '../../../src/store/catalog/records/bucket.ts';
import type { BucketSites } from '../../../src/store/catalog/records/bucket-sites.ts';
import {
  bucketOfVersion,
  type VersionRecord,
  versionCodec,
  versionKey,
} from '../../../src/store/catalog/records/version.ts';
import { mapKey } from '../../../src/store/kv/draft.ts';
import type { Commit, Put } from '../../../src/store/kv/kv.ts';
import { bucket as bucketName } from '../sites/world.ts';
import { type History, historyOf, type Request, Risks } from './risks.ts';

export type Version = {
  readonly name: string;
  readonly record: VersionRecord;
  readonly writer: Request;
  readonly removers: Request[];
  /** The tags that a request has set last. */
  tags: VersionRecord['tags'];
  /** Whether all sites had the version when they were last equal. */
  wasEverywhere: boolean;
  isSetAside: boolean;
  /** Whether a restore has destroyed its last copy. */
  isDestroyed: boolean;
};

/** The ledger's record of one site. Restoring the site also restores this record. */
export type Holdings = {
  bucket: BucketRecord | undefined;
  /** The versions, by their keys in the catalog. */
  readonly present: Map<string, Version>;
  readonly removed: Set<Version>;
};

/** Clients write these keys only with If-None-Match and never delete them, as in the log of a Delta table. */
export const commitPrefix = 'log/';

const versionPrefix = keyPrefixes.object.charCodeAt(0);
const recordKey = mapKey(bucketKey(bucketName));

export class Ledger {
  risks = new Risks();
  /** Whether an operator has ever used force. Without that, every failover must be lossless. */
  wasForced = false;
  /** The sites in which an operator has run `--stop --force`. */
  readonly forcedStops = new Set<string>();
  /** The sites in which an operator has run `--stop` with or without force. */
  readonly stops = new Set<string>();
  /** Whether an operator has ever forced a change of the roles. */
  wasChangeForced = false;
  isInGroupOf: (site: string, other: string) => boolean = () => true;
  isForcedOut: (site: string) => boolean = () => false;
  /** The keys are those of `identityOf`. */
  readonly requests = new WeakMap<object, Request>();
  readonly written = new WeakMap<Request, Version>();
  readonly #versions = new Map<string, Version>();
  readonly #sites = new Map<string, Holdings>();
  /** The policy that a request has set last. */
  #policy: string | undefined;
  /** The keys that a restored home has let clients create twice. */
  #twice = new Set<string>();
  readonly #fail: (what: string) => void;
  readonly #note: (event: string, details: string) => void;

  constructor(fail: (what: string) => void, note: (event: string, details: string) => void) {
    this.#fail = fail;
    this.#note = note;
  }

  holdingsOf(site: string): Holdings {
    return this.#sites.getOrInsertComputed(site, () => ({ bucket: undefined, present: new Map(), removed: new Set() }));
  }

  historyOf(site: string): History {
    return historyOf(this.holdingsOf(site).bucket?.sites);
  }

  /** Returns the acknowledged versions that one site has written and that another lacks without a reason. */
  missing(from: string, to: string): Version[] {
    const lacks = ([key, { writer, removers }]: [string, Version]) =>
      writer.site === from &&
      writer.acknowledgedMs !== undefined &&
      removers.length === 0 &&
      !this.holdingsOf(to).present.has(key);
    return [...this.holdingsOf(from).present].filter(lacks).map(([, version]) => version);
  }

  copyOf(site: string): Holdings {
    const { bucket, present, removed } = this.holdingsOf(site);
    return { bucket, present: new Map(present), removed: new Set(removed) };
  }

  restore(site: string, backup: Holdings): void {
    const before = this.holdingsOf(site).present;
    this.#sites.set(site, backup);
    this.#sites.set(site, this.copyOf(site));
    this.risks.restored.add(site);
    for (const [key, version] of before)
      version.isDestroyed ||= ![...this.#sites.values()].some(({ present }) => present.has(key));
  }

  onCommit(site: string, commit: Commit): void {
    const request = this.requests.get(identityOf(commit));
    const setAside = new Set<string>();
    for (const put of commit.put ?? []) {
      const id = this.holdingsOf(site).bucket?.id;
      if (put.key[0] !== versionPrefix) {
        if (mapKey(put.key) === recordKey) this.#onBucket(site, bucketCodec.decode(put.value), request);
      } else if (bucketOfVersion(put.key) === id) this.#onVersion(site, put, request);
      else if (id !== undefined) setAside.add(mapKey(versionKey(id, versionCodec.decode(put.value))));
    }
    const { present, removed } = this.holdingsOf(site);
    for (const key of (commit.delete ?? []).filter((each) => each[0] === versionPrefix).map(mapKey)) {
      const version = present.get(key);
      if (version === undefined) continue;
      present.delete(key);
      if (setAside.has(key)) this.#onSetAside(site, version);
      else removed.add(version);
      if (request?.key === version.record.key) {
        this.#place(request);
        version.removers.push(request);
        this.#note('', `${site} removes ${version.name}`);
      }
      if (!setAside.has(key) && version.removers.length === 0)
        this.#fail(`site ${site} drops ${version.name}, which no request has removed`);
    }
  }

  /** Checks what must hold when all sites are equal, and forgets the risks. `site` is any of them. */
  onSettled(site: string, records: readonly VersionRecord[]): void {
    const { present, bucket } = this.holdingsOf(site);
    const stored = new Map(records.map((record) => [nameOf(record), record]));
    for (const [key, version] of this.#versions) {
      const { name, writer, removers, isSetAside, isDestroyed } = version;
      version.wasEverywhere = present.has(key);
      const isAccountedFor = version.wasEverywhere || removers.length > 0 || isSetAside || isDestroyed;
      if (writer.acknowledgedMs !== undefined && !isAccountedFor)
        this.#fail(`the acknowledged version ${name} is lost`);
      if (!version.wasEverywhere) continue;
      if (removers.some((remover) => !this.risks.excuses(remover, this.historyOf(site))))
        this.#fail(`the removed version ${name} is still there`);
      const { tags } = stored.get(name) ?? {};
      if (!this.risks.mayLoseWrites && !isDeepStrictEqual(tags, version.tags)) this.#fail(`${name} has outdated tags`);
      version.tags = tags;
      removers.length = 0;
    }
    const commits = records.filter(({ key }) => key.startsWith(commitPrefix)).map(({ key }) => key);
    const twice = commits.find((key, at) => commits[at - 1] === key && !this.#twice.has(key));
    if (twice !== undefined && this.risks.restored.size === 0)
      this.#fail(`two conditional creates of ${twice} survive`);
    this.#twice = new Set(commits.filter((key, at) => commits[at - 1] === key));
    if (!this.risks.mayLoseWrites && bucket?.policy !== this.#policy) this.#fail('the bucket has an outdated policy');
    this.#policy = bucket?.policy;
    this.risks = new Risks();
  }

  #onVersion(site: string, put: Put, request: Request | undefined): void {
    const { present, removed, bucket } = this.holdingsOf(site);
    const key = mapKey(put.key);
    const known = this.#versions.get(key);
    if (known !== undefined && present.has(key)) {
      if (request !== undefined) known.tags = versionCodec.decode(put.value).tags;
    } else if (request !== undefined) {
      if (known !== undefined) this.#fail(`site ${site} uses the id of ${known.name} again`);
      this.#onWrite(key, versionCodec.decode(put.value), request);
    } else if (known === undefined) this.#fail(`site ${site} has a version that no request has written`);
    else {
      present.set(key, known);
      if (!removed.delete(known)) return;
      this.#note('undone delete', `${site} gets back ${known.name}`);
      // A site that was restored from a copy from before its rejoin must undo the same delete again.
      const wasUndone = known.wasEverywhere && known.removers.length === 0 && this.risks.restored.has(site);
      const isExcused = wasUndone || known.removers.some((each) => this.risks.excuses(each, this.historyOf(site)));
      if (!isExcused || bucket?.sites?.isIncomplete !== true)
        this.#fail(`site ${site} has the removed version ${known.name} again`);
    }
  }

  /** Notes under which roles the request has had its effect. */
  #place(request: Request): void {
    const { sites } = this.holdingsOf(request.site).bucket ?? {};
    if (sites?.dropped !== undefined) this.#fail(`site ${request.site} accepts a write to a dropped copy`);
    request.history = historyOf(sites);
    request.standby = sites?.standby?.state === 'ready' ? sites.standby.site : undefined;
  }

  /** Returns the requests whose effects the site has. */
  #keptBy(site: string): Set<Request> {
    const { present, removed } = this.holdingsOf(site);
    const writers = [...present.values(), ...removed].map(({ writer }) => writer);
    // If several requests have removed a version, the site may know of only one of them.
    const removers = [...removed].flatMap((version) => (version.removers.length === 1 ? version.removers : []));
    return new Set([...writers, ...removers.filter((request) => !this.written.has(request))]);
  }

  #onWrite(key: string, record: VersionRecord, writer: Request): void {
    const { present } = this.holdingsOf(writer.site);
    const name = nameOf(record);
    for (const [otherKey, other] of present)
      if (other.record.key === record.key && otherKey < key) this.#fail(`${name} loses to ${other.name}`);
    const flags = { wasEverywhere: false, isSetAside: false, isDestroyed: false };
    const version = { name, record, writer, removers: [], tags: record.tags, ...flags };
    this.#place(writer);
    this.written.set(writer, version);
    this.#versions.set(key, version);
    present.set(key, version);
    this.#note('', `${writer.site} writes ${name}${record.isNull ? ' (null)' : ''}`);
  }

  /** A site that has missed a tombstone sets aside a version that was removed. That loses nothing. */
  #onSetAside(site: string, version: Version): void {
    const { risks } = this;
    version.isSetAside = true;
    this.#note('version set aside', `${site} sets aside ${version.name}`);
    if (version.removers.length > 0) return;
    const isExcused = risks.excuses(version.writer, this.historyOf(site)) || risks.restored.has(site);
    if (!isExcused || (version.wasEverywhere && risks.restored.size === 0))
      this.#fail(`site ${site} sets aside ${version.name} without a cause`);
  }

  #onBucket(site: string, bucket: BucketRecord, request: Request | undefined): void {
    const holdings = this.holdingsOf(site);
    const [before, after] = [holdings.bucket?.sites, bucket.sites];
    holdings.bucket = bucket;
    if (request !== undefined) this.#policy = bucket.policy;
    if (after === undefined || isDeepStrictEqual(before, after)) return;
    this.#note('', `${site} stores ${JSON.stringify(after, shorten)}`);
    if (before === undefined) return;
    if (after.replicas.length === 0) this.#onUnreplicated(site, before, after);
    if (before.home === site && after.home === site && after.dropped === undefined) this.#onHomeChange(before, after);
    const isRestored = this.risks.restored.has(site);
    const isListed = after.writers?.some(({ ticket }) => ticket === before.ticket);
    const givesUpTicket = isListed === true && after.ticket === undefined && before.home !== site;
    if ((after.hold === 'restored' && before.hold !== 'restored') || givesUpTicket) {
      this.#note('noticed restore', '');
      if (!isRestored) this.#fail(`site ${site} believes that it was restored`);
    }
    if (after.home !== site || before.replicas.length === 0 || after.replicas.length === 0 || after.hold === 'restored')
      return;
    if (before.writers !== undefined && after.writers === undefined) this.#note('end of multi-primary', '');
    else if (after.epoch > before.epoch) this.#onFailover(before, after);
    else if (before.home !== site) this.#note('completed move', '');
  }

  #onUnreplicated(site: string, before: BucketSites, after: BucketSites): void {
    if (after.dropped !== undefined) {
      this.#note('dropped copy', '');
      this.risks.hadDroppedCopy = true;
      // If a home adds a writer although it was restored or replaced, the roles that win leave that writer out.
      const wasWriter = before.writers?.some((writer) => writer.site === site) === true;
      if (wasWriter && this.risks.restored.size > 0) this.risks.droppedWriters.push({ site, kept: new Set() });
      // A home that is down until the removed writer has joined again never takes it out of the roles.
      else if (wasWriter && before.home !== site && this.isForcedOut(site))
        this.risks.droppedWriters.push({ site, kept: this.#keptBy(before.home) });
      return;
    }
    // A home that keeps its lineage goes on alone, and its replicas are dropped.
    if (after.lineage === before.lineage) return;
    const isAllowed = before.dropped === undefined ? this.forcedStops : this.stops;
    if (!isAllowed.has(site)) this.#fail(`site ${site} becomes a second writable bucket`);
    this.#note('independent bucket', '');
    this.risks.separations.set(after.lineage, { site, kept: this.#keptBy(site) });
  }

  #onHomeChange(before: BucketSites, after: BucketSites): void {
    const { home, standby } = before;
    const { risks } = this;
    for (const { site } of before.writers ?? []) {
      const isWriter = after.writers?.some((writer) => writer.site === site) === true;
      const isGivenUp = !this.isInGroupOf(home, site) || this.wasChangeForced || this.forcedStops.has(home);
      if (site !== home && !isWriter && isGivenUp && after.epoch === before.epoch)
        risks.droppedWriters.push({ site, kept: this.#keptBy(home) });
    }
    const failover = risks.failovers.findLast(({ site }) => site === home);
    if (before.hold === 'taking-over' && after.hold === undefined && failover) failover.kept = this.#keptBy(home);
    if (standby?.state !== 'ready' || (after.standby?.site === standby.site && after.standby.state === 'ready')) return;
    const isForced = this.wasForced || this.wasChangeForced || this.forcedStops.has(home);
    if (after.standby === undefined && !isForced) this.#fail(`site ${home} gives up its standby without force`);
    risks.wasStandbyDismissed ||= isForced;
  }

  /** A standby that was restored cannot know what it has forgotten. */
  #onFailover(before: BucketSites, roles: BucketSites): void {
    const { self: site, losslessAt } = roles;
    this.#note(losslessAt === undefined ? 'lossy failover' : 'lossless failover', '');
    if (losslessAt === undefined && !this.wasForced) this.#fail(`site ${site} takes over without force`);
    const isLossless = losslessAt !== undefined && !this.risks.restored.has(site);
    const losslessFor = isLossless ? historyOf(before).rank : undefined;
    this.risks.failovers.push({ site, rank: historyOf(roles).rank, losslessFor, kept: this.#keptBy(site) });
  }
}

function nameOf({ key, stamp, site }: VersionRecord): string {
  return `${key}@${stamp}.${site}`;
}

/** Makes the ids in a trace short. */
function shorten(_field: string, value: unknown): unknown {
  return typeof value === 'string' && /^[0-9a-f]{16}$/.test(value) ? value.slice(0, 4) : value;
}

/** A wrapper of the catalog may copy a commit to add records, but it keeps the first one. */
export function identityOf(commit: Commit): object {
  return commit.put?.[0] ?? commit;
}
