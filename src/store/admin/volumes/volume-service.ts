/** The admin operations that add, drain, retire, replace and forget volumes while the store is serving. */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { CopysetError, needsForce } from '../../../base/errors.ts';
import type { JobControl } from '../../../base/jobs/jobs.ts';
import { diskNamesOfNew } from '../../../base/os/mounts.ts';
import { cmd } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import type { JobKind } from '../../../contracts/admin/contract.ts';
import { isTrial } from '../../../contracts/admin/shared-disks.ts';
import type {
  AddedVolume,
  Forcing,
  NewVolume,
  VolumeService,
  VolumeSettings,
  VolumeStatus,
} from '../../../contracts/admin/volume-service.ts';
import { isCodedClass } from '../../../contracts/storage/erasure-code.ts';
import { parseId, type VolumeId } from '../../../contracts/storage/ids.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import { placingsOf } from '../../catalog/bucket-classes.ts';
import { readPlacement } from '../../catalog/placement.ts';
import { classOf } from '../../catalog/records/bucket.ts';
import type { VolumeEntry, VolumeState } from '../../catalog/records/volume-entry.ts';
import type { ClassLayout } from '../../layout/layout.ts';
import { cannotReplace } from '../../maintenance/adopt.ts';
import { classesInUse } from '../../maintenance/removal-plan.ts';
import { stateOnReturn } from '../../maintenance/volume-monitor.ts';
import {
  changeVolumes,
  type NewMember,
  previewLayouts,
  registerVolume,
  setVolumeState,
  type VolumeChange,
} from '../../replica/change-volumes.ts';
import type { Shrinking } from '../../replica/core/code-fit.ts';
import { whyCodesDoNotFit } from '../../replica/core/code-fit.ts';
import { nameOfVolume } from '../../replica/volume-names.ts';
import type { RegisteredVolume } from '../../replica/volume-registry.ts';
import type { Storage } from '../../startup/storage.ts';
import { sharesDiskWith } from '../../startup/volumes/volumes.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { refuseWeakening } from '../status/survival.ts';
import { refuseOnlyCopies } from './only-copies.ts';
import { countDomains, movedWithout, refuseEndOfTrial, withDomains } from './trials.ts';
import { volumeStatus, volumeStatuses } from './volume-status.ts';
import { reweight } from './volume-weights.ts';
import { runChange, waitUntilEmpty, waitUntilRestored } from './wait-for-repair.ts';

export const operatorReason = 'asked for by an operator';
const maxAdditions = 256;

export function volumeService(deps: ServiceDependencies): VolumeService {
  const { jobs } = deps;
  // An interrupted command may still be creating its volume. Each path has its own queue, because a disk can hang.
  const additions = new BoundedMap<string, Semaphore>(maxAdditions);
  const follow = (kind: JobKind, volume: string, work: (job: JobControl) => Promise<void>, options?: CallOptions) =>
    jobs.follow(
      jobs.start({ kind, volume, volumeName: nameOfVolume(deps.storage.registry, volume), unit: 'blocks' }, (job) =>
        runChange(deps, job, () => work(job)),
      ),
      options,
    );
  return {
    addVolume: (input, options = {}) => {
      const queue = additions.getOrInsertComputed(input.path, () => new Semaphore('adding a volume', 1, maxAdditions));
      return queue.use(1, () => addVolume(deps, input, options), options);
    },
    setVolume: (input, options = {}) => setVolume(deps, input, options),
    reweightVolumes: ({ volume }, options = {}) => reweightVolumes(deps, volume, options),
    drainVolume: ({ volume, force }, options) =>
      follow('drain', volume, (job) => emptyVolume(deps, { volume, force, state: 'draining' }, job), options),
    retireVolume: ({ volume, force }, options) =>
      follow('retire', volume, (job) => emptyVolume(deps, { volume, force, state: 'retired' }, job), options),
    replaceVolume: ({ volume, path, force }, options) =>
      follow('replace', volume, (job) => replaceVolume(deps, { volume, path, force }, job), options),
    forgetVolume: ({ volume }, options) =>
      follow('forget', volume, (job) => forgetVolume(deps, findRegistered(deps.storage, volume), job), options),
  };
}

export function findRegistered(storage: Storage, id: string): RegisteredVolume {
  const known = parseId<VolumeId>(id);
  const registered = known === undefined ? undefined : storage.registry.get(known);
  if (registered === undefined)
    throw new CopysetError('not_found', `there is no volume ${id}; \`copyset volume ls\` shows them`);
  return registered;
}

async function addVolume(
  deps: ServiceDependencies,
  { force, ...input }: NewVolume & Forcing,
  options: CallOptions,
): Promise<AddedVolume> {
  if (force !== true) await refuseEndOfTrial(deps, input.path, options);
  const added = await deps.adopt(input, options);
  const registered = await register(deps, added, options);
  if (added.volume.blocks > 0) await deps.compareVolumes([added.entry.id], options);
  const { storage, volumeMonitor } = deps;
  const neighbors = storage.registry.all().filter((other) => other !== registered && !other.isOnOtherNode);
  const others = neighbors.flatMap(({ entry }) => (entry.state === 'active' ? entry.path : []));
  const sharesDisk = await sharesDiskWith(registered.entry.path, { others, clock: storage.repair.clock });
  return {
    ...(await volumeStatus(storage, volumeMonitor, registered)),
    ...(sharesDisk && { sharesDiskWith: sharesDisk }),
  };
}

async function setVolume(
  deps: ServiceDependencies,
  { volume, kind, weight, force }: VolumeSettings,
  options: CallOptions,
): Promise<VolumeStatus> {
  if (kind === undefined && weight === undefined)
    throw new CopysetError('request.invalid', 'nothing to change: give a weight or a kind');
  const registered = findRegistered(deps.storage, volume);
  const { id } = registered.entry;
  const to = { ...(kind && { kind }), ...(weight && { weight, isWeightChosen: true, capacityBytes: undefined }) };
  await changeVolume(deps, id, to, { ...options, force });
  registered.entry = { ...registered.entry, ...to };
  await refreshLayouts(deps, options);
  return volumeStatus(deps.storage, deps.volumeMonitor, registered);
}

/**
 * Changes the entry of a volume, unless that takes a working disk from an erasure code that needs it, or makes data
 * survive less. The checks are part of the commit, so that two drains cannot both take the last spare disk.
 */
async function changeVolume(
  deps: ServiceDependencies,
  id: VolumeId,
  to: Partial<VolumeEntry>,
  { force, ...options }: CallOptions & Forcing,
): Promise<void> {
  const { storage } = deps;
  const moved = to.state === undefined ? [] : await movedWithout(deps, id, options);
  const classes = await classesInUse(storage, options);
  const change: VolumeChange = (before, layouts) => {
    const after = before.map((entry) => (entry.id === id ? { ...entry, ...to } : entry));
    const isGivenUp = (to.state === 'retired' || to.state === 'lost') && !storage.registry.isAvailable(id);
    const inUse = layouts.filter(({ classId }) => classes.has(classId));
    if (!isGivenUp) refuseIfCodeNeeds(id, inUse, { before, after: withDomains(after, moved) });
    const changed = after.filter((entry) => entry.id === id);
    if (changed.length === 0) throw new CopysetError('not_found', `there is no volume ${id}`);
    return changed;
  };
  // Taking out a disk that has failed takes nothing away.
  const mayWeaken = to.state === undefined || storage.registry.isAvailable(id);
  const check = mayWeaken && force !== true ? refuseWeakening(classes) : undefined;
  await changeVolumes(storage.repair.kv, change, { ...options, check });
}

function refuseIfCodeNeeds(id: VolumeId, inUse: readonly ClassLayout[], volumes: Omit<Shrinking, 'crowding'>): void {
  const shortfall = whyCodesDoNotFit(inUse, { ...volumes, crowding: 'survivable' });
  if (shortfall === undefined) return;
  throw new CopysetError(
    'precondition_failed',
    `Without volume ${id}, ${shortfall}. Replace it by a disk with \`copyset volume replace\`, or add a disk first.`,
  );
}

/** A storage engine takes no fragments, so to an erasure code, replacing a disk by one is a drain. */
async function refuseEngineForDisk(storage: Storage, id: VolumeId, options: CallOptions): Promise<void> {
  const classes = await classesInUse(storage, options);
  const inUse = (await storage.layouts.loadAll(options)).filter(({ classId }) => classes.has(classId));
  const before = activeEntries(storage);
  refuseIfCodeNeeds(id, inUse, { before, after: before.filter((entry) => entry.id !== id) });
}

async function reweightVolumes(deps: ServiceDependencies, volume: string | undefined, options: CallOptions) {
  const { storage, volumeMonitor } = deps;
  await deps.cluster?.refresh(options);
  await reweight(storage, volume === undefined ? undefined : findRegistered(storage, volume).entry.id, options);
  await refreshLayouts(deps, options);
  const active = storage.registry.all().filter(({ entry }) => entry.state === 'active');
  return volumeStatuses(storage, volumeMonitor, active);
}

export async function register(
  deps: ServiceDependencies,
  added: NewMember,
  options: CallOptions,
): Promise<RegisteredVolume> {
  const registered = await registerVolume(deps.storage.repair, added, options);
  await refreshLayouts(deps, options);
  return registered;
}

async function refreshLayouts({ storage, wakeRepair }: ServiceDependencies, options: CallOptions): Promise<void> {
  for (const { classId } of storage.layouts.allCached()) await storage.layouts.refresh(classId, options);
  wakeRepair();
}

type EmptyRequest = Forcing & { readonly volume: string; readonly state: Extract<VolumeState, 'draining' | 'retired'> };

/** Takes the volume out of all layouts and waits until its blocks are on other volumes. */
async function emptyVolume(
  deps: ServiceDependencies,
  { volume, state, force }: EmptyRequest,
  job: JobControl,
): Promise<void> {
  const { storage, volumeMonitor } = deps;
  const registered = findRegistered(storage, volume);
  if (registered.entry.state !== state && registered.entry.state !== 'lost') {
    await refuseIfTooFew(deps, registered, job);
    const to = {
      state: state === 'retired' ? retiredState(storage, registered.entry.id) : state,
      reason: operatorReason,
      cause: undefined,
    };
    await changeVolume(deps, registered.entry.id, to, { signal: job.signal, force });
    registered.entry = { ...registered.entry, ...to };
    await refreshLayouts(deps, job);
  } else if (stateOnReturn(registered.entry) !== undefined) {
    // The store takes a lost volume back only if its record has a `cause`, so removing that field keeps it out.
    const unwanted = { state: 'lost', reason: operatorReason, cause: undefined } as const;
    await setVolumeState(storage.repair.kv, registered.entry.id, unwanted, job);
    registered.entry = { ...registered.entry, ...unwanted };
    await refreshLayouts(deps, job);
  }
  await deps.keyShares?.renew();
  // A volume that takes no writes stops counting as offline once it is draining.
  if (registered.entry.state === 'draining') await volumeMonitor.look(registered, job.signal);
  else if (state === 'retired') await volumeMonitor.releaseIfSilent(registered, job.signal);
  await waitUntilEmpty(deps, [registered.entry.id], job);
  await eraseRootKey(deps, registered, job);
}

/** New shares do not help against a whole key, so the operator must learn of it before the disk is given away. */
async function eraseRootKey(deps: ServiceDependencies, { entry, isOnOtherNode }: RegisteredVolume, job: JobControl) {
  if (isOnOtherNode || isUrl(entry.path)) return await deps.keyShares?.renew();
  if ((await deps.keyShares?.mayKeepKey(entry.id)) !== true) return;
  const problem =
    'this disk may still have the whole root key, because it could not be erased. Before you give the disk away, ' +
    'wipe it, or run `copyset key replace-root`';
  job.find({ where: entry.path, problem });
}

/**
 * Chooses the state for a volume that an operator retires. An offline volume is marked lost, because its node then
 * closes it at once, and because only a lost volume can be added again with its data. A volume that only takes no
 * writes is drained, because a lost one is no longer read.
 */
function retiredState({ registry }: Storage, id: VolumeId): 'draining' | 'retired' | 'lost' {
  if (registry.isAvailable(id)) return 'retired';
  return registry.isReadOnly(id) ? 'draining' : 'lost';
}

/**
 * Throws if the remaining volumes would have fewer failure domains than the number of copies of any bucket, or than the
 * store's default, unless that follows the domains. That data would then stay short of copies.
 */
async function refuseIfTooFew(
  deps: ServiceDependencies,
  leaving: RegisteredVolume,
  options: CallOptions,
): Promise<void> {
  const { storage } = deps;
  const left = activeEntries(storage).filter(({ id }) => id !== leaving.entry.id);
  const domains = countDomains(withDomains(left, await movedWithout(deps, leaving.entry.id, options)));
  const copies = storage.context.copiesSource === 'domains' ? 1 : storage.context.bucketDefaults.copies;
  const without = `Without volume ${leaving.entry.id} there are ${domains} failure domains`;
  const next =
    leaving.entry.state === 'active'
      ? 'Replace it with `copyset volume replace`, or add another volume first.'
      : 'Replace the other lost volumes, or add one. Then run this command again.';
  if (domains < copies)
    throw new CopysetError('precondition_failed', `${without} for ${counted(copies, 'copy', 'copies')}. ${next}`);
  for (const bucket of await storage.context.buckets.all(options)) {
    const wide = placingsOf(bucket).find((each) => !isCodedClass(classOf(each)) && each.copies > domains);
    if (wide === undefined) continue;
    const flags = wide === bucket ? ['--force'] : ['--cold', '--force'];
    throw new CopysetError(
      'precondition_failed',
      `${without} for the ${wide.copies} copies of bucket ${bucket.name}. ${next} ` +
        'To keep fewer copies instead, run ' +
        `${cmd`copyset bucket placement ${bucket.name} any --copies ${domains} ${flags}`}.`,
    );
  }
}

function activeEntries({ registry }: Storage): VolumeEntry[] {
  return registry.all().flatMap(({ entry }) => (entry.state === 'active' ? entry : []));
}

/** A directory on the disk of another volume joins that volume's failure domain, so it adds no disk. */
async function refuseUsedDisk(
  deps: ServiceDependencies,
  old: RegisteredVolume,
  path: string,
  job: JobControl,
): Promise<void> {
  const { storage, volumeMonitor } = deps;
  const names = await raceAbort(diskNamesOfNew(path), job.signal);
  const own = storage.registry.holding().filter(({ isOnOtherNode }) => !isOnOtherNode);
  const statuses = await volumeStatuses(storage, volumeMonitor, own);
  const onDisk = statuses.filter(({ disks }) => disks?.some((disk) => names.includes(disk)));
  const sharing = onDisk.map(({ id }) => findRegistered(storage, id));
  const [neighbor] = sharing;
  if (neighbor === undefined || sharing.includes(old)) return;
  if (!storage.registry.isAvailable(old.entry.id)) {
    // The disk of a volume that is gone cannot be measured, but its failure domain says whether it was this one.
    const wasThere = sharing.some(({ entry }) => entry.domain.join('/') === old.entry.domain.join('/'));
    if (wasThere || isTrial(onDisk) || path === old.entry.path) return;
    throw needsForce([`${path} is on the disk of volume ${neighbor.entry.id}, so it adds no disk.`]);
  }
  const placement = await readPlacement(storage.repair.kv, job);
  const volumes = placement.volumes.map(({ record }) => record);
  const moved = { ...old.entry, domain: neighbor.entry.domain };
  const check = refuseWeakening(await classesInUse(storage, job));
  check(
    { volumes, layouts: placement.layouts.map(({ record }) => record) },
    { volumes: [...volumes, moved], layouts: await previewLayouts(placement, [moved], { signal: job.signal }) },
  );
}

type Replacement = Forcing & { readonly volume: string; readonly path: string | undefined };

/** Replaces a volume. If an earlier call was interrupted, this continues with the new volume that was already added. */
async function replaceVolume(
  deps: ServiceDependencies,
  { volume, path, force }: Replacement,
  job: JobControl,
): Promise<void> {
  const { storage, volumeMonitor } = deps;
  const old = findRegistered(storage, volume);
  const target = path ?? old.entry.path;
  if (!isUrl(target) && !isUrl(old.entry.path) && old.node !== deps.cluster?.name)
    throw new CopysetError('precondition_failed', `Volume ${volume} is on node ${old.node}. Run this command there.`);
  const isHere = ({ id }: VolumeEntry) => isUrl(target) || storage.registry.get(id)?.isOnOtherNode === false;
  const there = activeEntries(storage).find((each) => each.path === target && each !== old.entry && isHere(each));
  if (there !== undefined && target !== old.entry.path && there.id !== old.entry.replacedBy)
    throw cannotReplace(target, there.id);
  if (there === undefined || old.entry.state === 'active') {
    if (force !== true) await refuseEndOfTrial(deps, target, job);
    if (isUrl(target)) await refuseEngineForDisk(storage, old.entry.id, job);
    else if (force !== true) await refuseUsedDisk(deps, old, target, job);
    const { entry, volume: opened } = await deps.adopt({ path: target, replaces: old.entry.id }, job);
    const state = await stateAfter(deps, old, job);
    const replaced: VolumeEntry = {
      ...old.entry,
      state,
      reason: `replaced by ${entry.id}`,
      replacedBy: entry.id,
      cause: state === 'draining' ? 'replaced' : undefined,
    };
    await register(deps, { entry, volume: opened, replaced }, job);
    old.entry = replaced;
  }
  if (old.entry.state === 'draining') await volumeMonitor.look(old, job.signal);
  else {
    await volumeMonitor.releaseIfSilent(old, job.signal);
    await volumeMonitor.round(job.signal);
    await waitUntilRestored(deps, [old.entry.id], job);
  }
  await forgetVolume(deps, old, job);
}

/**
 * Chooses the state of a replaced volume. A volume that still works is drained, so that it serves its copies until the
 * new volume has them.
 */
async function stateAfter(deps: ServiceDependencies, old: RegisteredVolume, job: JobControl): Promise<VolumeState> {
  if (old.entry.state !== 'active') return old.entry.state;
  const { state } = await deps.volumeMonitor.look(old, job.signal);
  return state === 'ok' ? 'draining' : retiredState(deps.storage, old.entry.id);
}

async function forgetVolume(deps: ServiceDependencies, registered: RegisteredVolume, job: JobControl): Promise<void> {
  const { storage } = deps;
  const { id, state } = registered.entry;
  if (state === 'active')
    throw new CopysetError(
      'precondition_failed',
      `Volume ${id} is in use. Run ${cmd`copyset volume drain ${id}`} first, or ` +
        `${cmd`copyset volume retire ${id}`} if the disk is broken.`,
    );
  await refuseIfTooFew(deps, registered, job);
  await waitUntilEmpty(deps, [id], job);
  const add = cmd`copyset volume add ${registered.entry.path}`;
  const remedy = `reconnect the disk. If the store does not pick it up automatically, run ${add}`;
  await refuseOnlyCopies(storage, { volumes: [registered], subject: `volume ${id}`, remedy }, job);
  // The volume can be reached only until it is removed, but a lost one may count as a holder until then.
  await eraseRootKey(deps, registered, job);
  await deps.remove(registered, job);
  await deps.keyShares?.renew();
}
