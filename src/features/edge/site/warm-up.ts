/**
 * Loads objects into an edge from its site, although the site never calls the edge:
 *
 * 1. The pin is stored in the edge's record with a new revision, even if it was there before.
 * 2. `edge-sync` delivers the pins to each machine whose report names another revision.
 * 3. The machine brings its view up to date, works out its blocks, and reports what it lacks, with that revision.
 * 4. The caller reads the reports until no machine is loading. If it goes away, the machines go on.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { JobProgress } from '../../../base/jobs/job-progress.ts';
import type { Random } from '../../../base/random.ts';
import { cmd } from '../../../base/shell.ts';
import { KiB } from '../../../base/units.ts';
import type { SitePinStatus, WarmupFromSite } from '../../../contracts/admin/edge-service.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import { findBucket } from '../../../store/catalog/buckets.ts';
import {
  allEdges,
  type EdgeRecord,
  edgeCodec,
  isGranted,
  maxSitePins,
  noSitePins,
  type SitePin,
  sitePinsCodec,
} from '../../../store/catalog/records/attachment.ts';
import { isReplicated, mayLackVersions } from '../../../store/catalog/replicated.ts';
import { collectRecords } from '../../../store/catalog/stored.ts';
import type { Kv } from '../../../store/kv/kv.ts';
import { namesOf } from './grants.ts';
import { asDirectory, isNamedBy, isSame, type PinPath, printPath, resolvePath } from './pin-path.ts';
import { explainUnmet, judgePins, type Machines, printNames } from './pin-status.ts';

export type WarmedEdge = {
  readonly kv: Kv;
  readonly clock: Clock;
  readonly random: Random;
  read(): Promise<EdgeRecord>;
  /** Commits the fields that `change` returns for the current record. */
  change(change: (edge: EdgeRecord) => Partial<EdgeRecord>): Promise<unknown>;
  readMachines(edge: EdgeRecord): Promise<Machines>;
};

const pollMs = 250;
/** The caller gives up if for this long some machines have not taken the pin, and nothing else has happened. */
const maxUnreportedMs = 10 * 60_000;
/** Every node reads the records of all edges once a second, and other sites get them in one message. */
const maxBytesOfAllPins = 256 * KiB;

/** See `EdgeService.warmEdgeFromSite`. */
export async function* warmUp(edge: WarmedEdge, input: WarmupFromSite, options: CallOptions) {
  const { action, name, machines } = input;
  if (action === 'pin') return yield* follow(edge, await addPin(edge, input, options), options);
  if (machines !== undefined) throw new CopysetError('request.invalid', `--machines does not go with --${action}`);
  const evicted = action === 'evict' ? findPin(await edge.read(), input) : undefined;
  const named = await readStatus(edge, (pin) => (evicted ? isSame(pin, evicted) : isNamedBy(pin, input)));
  if (named.length === 0) {
    const details = { hint: '`copyset status` shows the pins' };
    throw new CopysetError('not_found', `Edge ${name} has no pin at or below ${printPath(input)}`, { details });
  }
  if (evicted) await edge.change((record) => keepPins(record, (pin) => !isSame(pin, evicted), edge.random));
  const unmet = named.find(({ state }) => state === 'unmet');
  const error = action === 'check' && unmet !== undefined ? explainUnmet(unmet) : undefined;
  yield { ...progressOf(input, named), state: 'done', startedAtMs: edge.clock.wallMs(), error } satisfies JobProgress;
}

/** The pins below the path do not count, so that removing a pin that is too wide, even twice, leaves the others. */
function findPin({ name, pins = noSitePins }: EdgeRecord, given: PinPath): PinPath {
  const found = [given, asDirectory(given)].find((path) => pins.list.some((pin) => isSame(pin, path)));
  if (found !== undefined) return found;
  const details = { hint: '`copyset status` shows the pins' };
  throw new CopysetError('not_found', `Edge ${name} has no pin ${printPath(given)}`, { details });
}

/** Returns the change of the record that removes all other pins. */
export function keepPins({ pins }: EdgeRecord, isKept: (pin: SitePin) => boolean, random: Random): Partial<EdgeRecord> {
  if (pins === undefined || pins.list.every(isKept)) return {};
  return { pins: { revision: newId<string>(random), list: pins.list.filter(isKept) } };
}

async function addPin(edge: WarmedEdge, input: WarmupFromSite, options: CallOptions): Promise<SitePin> {
  const { kv, random } = edge;
  const bucket = await findCacheable(kv, input.bucket, options);
  const path = await resolvePath(kv, input, options);
  const pin = { ...path, ...chooseMachines(input, await edge.readMachines(await edge.read())) };
  const all = await collectRecords(kv, edgeCodec, allEdges, options);
  await edge.change(({ id, name, buckets, pins: { list } = noSitePins }) => {
    if (!isGranted(buckets, bucket)) {
      const names = new Set(namesOf([...buckets, bucket]));
      const details = { hint: `run ${cmd`copyset edge set ${name} --buckets ${[...names].join()}`}` };
      throw new CopysetError('precondition_failed', `Edge ${name} may not read bucket ${pin.bucket}`, { details });
    }
    const at = list.findIndex((each) => isSame(each, pin));
    const pins = { revision: newId<string>(random), list: at < 0 ? [...list, pin] : list.with(at, pin) };
    const stored = [pins, ...all.flatMap((other) => (other.id === id ? [] : (other.pins ?? [])))];
    const bytes = stored.reduce((sum, each) => sum + sitePinsCodec.encode(each).byteLength, 0);
    if (pins.list.length <= maxSitePins && bytes <= maxBytesOfAllPins) return { pins };
    const limits = `A site keeps ${maxSitePins} pins for an edge, and ${maxBytesOfAllPins / KiB} KiB of pins in all`;
    throw new CopysetError('request.too_large', limits, { details: { hint: 'remove one with --evict' } });
  });
  return pin;
}

async function findCacheable(kv: Kv, name: string, options: CallOptions) {
  const { record: bucket } = await findBucket(kv, name, options);
  if (bucket.isRootOnly === true)
    throw new CopysetError('precondition_failed', `Only the root key may read bucket ${name}, so no edge can have it`);
  if (isReplicated(bucket) && mayLackVersions(bucket))
    throw new CopysetError('precondition_failed', `This site does not have all of bucket ${name} yet; try again later`);
  return bucket;
}

/** `all` becomes the names of today's members, so that no machine can add itself to what schedulers prefer. */
function chooseMachines({ name, machines: given = [] }: WarmupFromSite, { machines, listDigest }: Machines) {
  const members = listDigest === undefined ? [] : machines.map((machine) => machine.name);
  const unknown = given.filter((each) => each !== 'all' && !members.includes(each));
  if (unknown.length > 0) {
    const details = { hint: '`copyset edge ls` shows its members' };
    throw new CopysetError('not_found', `Edge ${name} has no member ${printNames(unknown)}`, { details });
  }
  const isOnAll = given.includes('all');
  return { isOnAll, machines: members.filter((each) => isOnAll || given.includes(each)) };
}

async function* follow(edge: WarmedEdge, pin: PinPath, options: CallOptions): AsyncGenerator<JobProgress> {
  const { clock } = edge;
  const startedAtMs = clock.wallMs();
  let news = { text: '', atMs: 0 };
  for (;;) {
    const [status] = await readStatus(edge, (each) => isSame(each, pin));
    if (status === undefined) throw new CopysetError('not_found', `Somebody has removed the pin ${printPath(pin)}`);
    const progress = { ...progressOf(pin, [status]), startedAtMs };
    const fail = (why: string) => ({ ...progress, state: 'failed', error: `${why} The pin stays.` }) as const;
    if (status.state === 'loaded') return yield { ...progress, state: 'done' };
    if (status.state === 'unmet') return yield fail(explainUnmet(status));
    const text = JSON.stringify(progress);
    if (text !== news.text) news = { text, atMs: clock.monotonicMs() };
    if (status.waitsFor.length > 0 && clock.monotonicMs() - news.atMs > maxUnreportedMs)
      return yield fail(`Loading has not begun on ${progress.waitsFor}; \`copyset status\` there may say why.`);
    // The total is unknown until every machine has worked out its share.
    yield { ...progress, state: 'running', total: status.waitsFor.length > 0 ? undefined : progress.total };
    await clock.sleep(pollMs, options);
  }
}

async function readStatus(edge: WarmedEdge, isWanted: (pin: SitePin) => boolean): Promise<SitePinStatus[]> {
  const record = await edge.read();
  const { pins = noSitePins } = record;
  const wanted = pins.list.map(isWanted);
  return judgePins(pins, await edge.readMachines(record)).filter((_, at) => wanted[at]);
}

function progressOf(path: PinPath, pins: readonly SitePinStatus[]): Omit<JobProgress, 'state' | 'startedAtMs'> {
  const total = pins.reduce((sum, { bytes }) => sum + bytes, 0);
  const done = pins.reduce((rest, { missingBytes }) => rest - missingBytes, total);
  const waitsFor = printNames([...new Set(pins.flatMap((pin) => pin.waitsFor))]) || undefined;
  return { id: 'warmup', kind: 'warmup', bucket: printPath(path), unit: 'bytes', done, total, waitsFor };
}
