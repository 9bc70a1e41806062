/**
 * Adds, drains or retires volumes, or declares them lost. Each change is committed together with new layouts for all
 * placement classes. A volume is declared lost even if too few failure domains remain; `status` then shows what cannot
 * be repaired.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { changePlacement, type Placement, readPlacement } from '../catalog/placement.ts';
import { kindOf, type VolumeEntry, type VolumeState } from '../catalog/records/volume-entry.ts';
import type { Stored } from '../catalog/stored.ts';
import type { Kv } from '../kv/kv.ts';
import { type ClassLayout, type CodedSlots, type PlacementRule, printClass, printRule } from '../layout/layout.ts';
import type { PlanLayoutInput } from '../layout/plan-layout.ts';
import type { Volume } from '../volume/volume.ts';
import { takesFragments } from './core/code-fit.ts';
import type { Placed } from './core/may-fail.ts';
import { LayoutPlanner } from './layout-planner.ts';
import type { RegisteredVolume, VolumeRegistry } from './volume-registry.ts';

/**
 * The placement classes that have no rule. The id of such a class is its number of copies, and it always has a layout.
 */
export const replicaClasses: readonly number[] = [1, 2, 3, 4, 5];

/** The id of the first placement class that has a rule. */
const firstRuledClass = 16;
/** The number of rules is limited because every change to the volumes plans and commits all layouts together. */
const maxRules = 8;
/**
 * The limit for rules and codes together. A layout takes three of the 100 operations of a commit. With more classes,
 * `volumesPerChange` volumes would not fit, and a lost node could never be given up.
 */
const maxAddedClasses = 10;
const maxAttempts = 16;
/** Each volume takes two operations of a commit, and the layouts need the rest. */
export const volumesPerChange = 25;

export type VolumeChange = (volumes: readonly VolumeEntry[], layouts: readonly ClassLayout[]) => readonly VolumeEntry[];

/** With the `planner` of a preview, the same change is not planned a second time. */
export type PlanOptions = CallOptions & { readonly planner?: LayoutPlanner | undefined };

type ChangeOptions = PlanOptions & {
  /** Sees the new layouts before they are committed, and may throw. */
  readonly check?: ((before: Placed, after: Placed) => void) | undefined;
};

/**
 * Adds or replaces the volume entries that `change` returns, and resolves with the new layouts. If `change` throws,
 * nothing is committed.
 */
export function changeVolumes(
  kv: Kv,
  change: VolumeChange,
  { planner = new LayoutPlanner(), check, ...options }: ChangeOptions = {},
): Promise<readonly ClassLayout[]> {
  return retryOnConflict(async () => {
    const before = await readPlacement(kv, options);
    const entries = before.volumes.map(({ record }) => record);
    const known = before.layouts.map(({ record }) => record);
    const changed = change(entries, known);
    const planned = await planner.plan(planInputs(before, changed), options);
    check?.({ volumes: entries, layouts: known }, { volumes: [...entries, ...changed], layouts: planned });
    const layouts = successors(before, planned);
    const volumes = changed.map((after) => ({ before: storedOf(before, after.id), after }));
    return (await changePlacement(kv, { volumes, layouts }, options)) ? layouts.map(({ after }) => after) : undefined;
  });
}

/** Returns the layouts that `changeVolumes` would commit for these entries. */
export function previewLayouts(
  before: Placement,
  changed: readonly VolumeEntry[],
  { planner = new LayoutPlanner(), ...options }: PlanOptions,
): Promise<readonly ClassLayout[]> {
  return planner.plan(planInputs(before, changed), options);
}

/** Returns the layout that a new class would get, without creating the class. */
export async function previewClass(before: Placement, added: PlacementClass, options: CallOptions): Promise<Placed> {
  const layouts = await new LayoutPlanner().plan(
    planInputs({ ...before, layouts: [] }, [], [added]).slice(-1),
    options,
  );
  return { volumes: before.volumes.map(({ record }) => record), layouts };
}

/**
 * Changes any number of volumes, with as few layout changes as the size of a commit allows. `change` returns the
 * entries that still have to be changed, so it must return none in the end.
 */
export async function changeManyVolumes(kv: Kv, change: VolumeChange, options: ChangeOptions = {}): Promise<void> {
  const done = new CopysetError('already_exists', 'no volume has to be changed');
  const nextBatch: VolumeChange = (volumes, layouts) => {
    const changed = change(volumes, layouts);
    if (changed.length === 0) throw done;
    return changed.slice(0, volumesPerChange);
  };
  try {
    for (;;) await changeVolumes(kv, nextBatch, options);
  } catch (error) {
    if (error !== done) throw error;
  }
}

type ClassRule = Pick<ClassLayout, 'copies'> & { readonly rule: PlacementRule };

/**
 * Returns the id of the placement class with this rule. A class that does not exist yet is created, with its own
 * layout.
 */
export function classWithRule(kv: Kv, { copies, rule }: ClassRule, options: CallOptions = {}): Promise<number> {
  if (rule.length === 0) return Promise.resolve(copies);
  const choose: ClassChoice = (_volumes, layouts) => {
    const ruled = layouts.filter((layout) => layout.rule !== undefined);
    const same = ruled.find((layout) => layout.copies === copies && printRule(layout.rule) === printRule(rule));
    if (same !== undefined) return same;
    if (ruled.length >= maxRules) throw tooMany(`${maxRules} placement rules`, ruled);
    requireClassFits(layouts);
    return { classId: firstRuledClass + ruled.length, copies, rule };
  };
  return ensureClass(kv, choose, options);
}

/** Throws `precondition_failed` if a change of volumes would not fit into a commit with one more layout. */
export function requireClassFits(layouts: readonly ClassLayout[]): void {
  const added = layouts.filter(isAddedClass);
  if (added.length >= maxAddedClasses) throw tooMany(`${maxAddedClasses} erasure codes and placement rules`, added);
}

function tooMany(limit: string, known: readonly ClassLayout[]): CopysetError {
  return new CopysetError(
    'precondition_failed',
    `a store has at most ${limit}, because each change of its volumes plans all of them anew. ` +
      `Choose one that it has, even if no bucket uses it now: ${known.map(printClass).join('; ')}`,
  );
}

function isAddedClass({ classId }: ClassLayout): boolean {
  return !replicaClasses.includes(classId);
}

type ClassChoice = (volumes: readonly VolumeEntry[], layouts: readonly ClassLayout[]) => PlacementClass;

/**
 * Returns the id of the class that `choose` returns, and gives it a layout if it has none. All other layouts then get a
 * new epoch too, so that a concurrent change of volumes cannot overlook the new class.
 */
export function ensureClass(kv: Kv, choose: ClassChoice, options: CallOptions): Promise<number> {
  const planner = new LayoutPlanner();
  return retryOnConflict(async () => {
    const before = await readPlacement(kv, options);
    const known = before.layouts.map(({ record }) => record);
    const chosen = choose(
      before.volumes.map(({ record }) => record),
      known,
    );
    if (known.some(({ classId }) => classId === chosen.classId)) return chosen.classId;
    const layouts = successors(before, await planner.plan(planInputs(before, [], [chosen]), options));
    return (await changePlacement(kv, { volumes: [], layouts }, options)) ? chosen.classId : undefined;
  });
}

/**
 * Runs `change` until it returns a result. It returns undefined after a concurrent change to the volumes or layouts.
 */
async function retryOnConflict<T>(change: () => Promise<T | undefined>): Promise<T> {
  for (let tries = 0; tries < maxAttempts; tries++) {
    const result = await change();
    if (result !== undefined) return result;
  }
  throw new CopysetError('conflict', `the layout changed ${maxAttempts} times during this change; try again`);
}

type PlannedLayout = { readonly before: Stored<ClassLayout> | undefined; readonly after: ClassLayout };
export type PlacementClass = Pick<ClassLayout, 'classId' | 'copies' | 'rule'> & {
  readonly coded?: Pick<CodedSlots, 'kind'> | undefined;
};

function successors({ layouts }: Placement, planned: readonly ClassLayout[]): PlannedLayout[] {
  return planned.map((after) => ({ before: layouts.find(({ record }) => record.classId === after.classId), after }));
}

function planInputs(
  before: Placement,
  changed: readonly VolumeEntry[],
  added: readonly PlacementClass[] = [],
): PlanLayoutInput[] {
  const byId = new Map([...before.volumes.map(({ record }) => record), ...changed].map((entry) => [entry.id, entry]));
  const active = [...byId.values()].filter(({ state }) => state === 'active');
  const plain = replicaClasses.map((copies): PlacementClass => ({ classId: copies, copies }));
  const others = before.layouts.map(({ record }) => record).filter(isAddedClass);
  return [...plain, ...others, ...added].map(({ classId, copies, rule, coded }) => {
    const volumes = active
      .filter((entry) => coded === undefined || takesFragments(entry, coded.kind))
      .map((entry) => ({ id: entry.id, weight: entry.weight, domain: entry.domain, kind: kindOf(entry) }));
    const stored = before.layouts.find(({ record }) => record.classId === classId);
    const previous = stored === undefined ? {} : { previous: stored.record };
    const epoch = (stored?.record.epoch ?? 0) + 1;
    return { classId, copies, rule, kind: coded?.kind, volumes, epoch, ...previous };
  });
}

function storedOf({ volumes }: Placement, id: VolumeId): Stored<VolumeEntry> | undefined {
  return volumes.find(({ record }) => record.id === id);
}

/** Changes the state of one volume. Rejects with `not_found` if the id is unknown. */
export function setVolumeState(
  kv: Kv,
  id: VolumeId,
  to: { readonly state: VolumeState; readonly reason: string; readonly cause?: VolumeEntry['cause'] },
  options: CallOptions = {},
): Promise<readonly ClassLayout[]> {
  return changeVolumes(
    kv,
    (volumes) => {
      const entry = volumes.find((volume) => volume.id === id);
      if (entry === undefined) throw new CopysetError('not_found', `there is no volume ${id}`);
      return [{ ...entry, ...to, cause: to.cause }];
    },
    options,
  );
}

export type OpenVolume = { readonly entry: VolumeEntry; readonly volume: Volume };
export type NewMember = OpenVolume & {
  /** A volume that is removed from all layouts in the same commit. */
  readonly replaced?: VolumeEntry;
  /** The registration fails with `conflict` unless the catalog has the volume with this state and cause. */
  readonly expected?: Pick<VolumeEntry, 'state' | 'cause'>;
};

type RegistrationContext = { readonly kv: Kv; readonly registry: VolumeRegistry };

export async function registerVolume(
  context: RegistrationContext,
  member: NewMember,
  options: CallOptions = {},
): Promise<RegisteredVolume> {
  return (await registerVolumes(context, [member], options))[0] as RegisteredVolume;
}

/**
 * Registers at most `volumesPerChange` volumes in one layout change. They enter the registry before any layout uses
 * them, so that readers of the layout can find them. If the commit fails, the registry is reset to match the catalog;
 * otherwise the volumes could not be added again.
 */
export async function registerVolumes(
  { kv, registry }: RegistrationContext,
  members: readonly NewMember[],
  options: CallOptions = {},
): Promise<RegisteredVolume[]> {
  const registered = members.map(({ entry, volume }) => registry.set(entry, volume));
  const change = (volumes: readonly VolumeEntry[]) =>
    members.flatMap(({ entry, replaced, expected }) => {
      const now = volumes.find(({ id }) => id === entry.id);
      if (expected !== undefined && (now?.state !== expected.state || now.cause !== expected.cause))
        throw new CopysetError('conflict', `volume ${entry.id} was changed in the meantime`);
      return replaced === undefined ? [entry] : [entry, replaced];
    });
  try {
    await changeVolumes(kv, change, options);
  } catch (error) {
    for (const { entry } of members) await resetRegistryEntry({ kv, registry }, entry);
    throw error;
  }
  return registered;
}

/**
 * Makes the registry's entry for a volume match the catalog, whether or not the failed commit took effect. If the
 * catalog cannot be read, the registry stays out of date until the next start.
 */
async function resetRegistryEntry({ kv, registry }: RegistrationContext, { id }: VolumeEntry): Promise<void> {
  try {
    const { volumes } = await readPlacement(kv);
    const registered = volumes.find(({ record }) => record.id === id)?.record;
    if (registered === undefined) registry.delete(id);
    else registry.set(registered, undefined);
  } catch {
    // The caller reports the error of the failed commit instead.
  }
}
