/**
 * Caches the layouts and reads them again when the epoch in the catalog may have changed. An outdated layout is
 * harmless: a commit fails if the epoch has changed, and a read that finds nothing refreshes the layout.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import { isCodedClass } from '../../contracts/storage/erasure-code.ts';
import { readClasses, readEpoch, readLayout } from '../catalog/placement.ts';
import { epochValue } from '../catalog/records/layout-entry.ts';
import type { PlacementGuard } from '../catalog/versions.ts';
import type { Kv } from '../kv/kv.ts';
import type { ClassLayout } from '../layout/layout.ts';
import type { GuardOptions } from './block-store.ts';

export class Layouts {
  readonly #kv: Kv;
  readonly #known = new Map<number, ClassLayout>();

  constructor(kv: Kv) {
    this.#kv = kv;
  }

  /** Returns the cached layout, or reads it the first time. */
  async current(classId: number, options: CallOptions = {}): Promise<ClassLayout> {
    return this.#known.get(classId) ?? this.refresh(classId, options);
  }

  /** Works like `current`, for a class that a volume lists. A restored catalog may have no layout for it. */
  async find(classId: number, options: CallOptions = {}): Promise<ClassLayout | undefined> {
    const exists = this.#known.has(classId) || (await readEpoch(this.#kv, classId, options)) !== undefined;
    return exists ? this.current(classId, options) : undefined;
  }

  known(classId: number): ClassLayout | undefined {
    return this.#known.get(classId);
  }

  allCached(): ClassLayout[] {
    return [...this.#known.values()];
  }

  /** The layouts of all placement classes. */
  async loadAll(options: CallOptions = {}): Promise<readonly ClassLayout[]> {
    const classes = await readClasses(this.#kv, options);
    return Promise.all(classes.map((classId) => this.current(classId, options)));
  }

  /** Works like `loadAll`, but returns no layout that was outdated when it was called. */
  async refreshAll(options: CallOptions = {}): Promise<readonly ClassLayout[]> {
    const classes = await readClasses(this.#kv, options);
    return Promise.all(classes.map((classId) => this.refresh(classId, options)));
  }

  /** Returns the current layout. The full layout is read from the catalog only if its epoch has changed. */
  async refresh(classId: number, options: CallOptions = {}): Promise<ClassLayout> {
    const epoch = await readEpoch(this.#kv, classId, options);
    const known = this.#known.get(classId);
    if (known !== undefined && epoch !== undefined && known.epoch >= epoch) return known;
    const stored = await readLayout(this.#kv, classId, options);
    if (stored === undefined)
      throw new CopysetError(
        'read_only',
        isCodedClass(classId)
          ? `there is no layout for the coded class ${classId}`
          : `there is no layout for ${classId} copies: add volumes first`,
      );
    return this.#learn(stored.record);
  }

  /** Takes the catalog's layouts even if their epochs are not higher, as after a failover that has lost commits. */
  async replaceAll(options: CallOptions = {}): Promise<void> {
    for (const [classId, known] of [...this.#known]) {
      const stored = await readLayout(this.#kv, classId, options);
      // A layout that was cached during this read may be newer than its result.
      if (this.#known.get(classId) !== known) continue;
      if (stored === undefined) this.#known.delete(classId);
      else this.#known.set(classId, stored.record);
    }
  }

  /**
   * Caches a layout unless a newer one is already cached. Otherwise a slow read of the catalog could make `guard`
   * return an old epoch.
   */
  #learn(layout: ClassLayout): ClassLayout {
    const known = this.#known.get(layout.classId);
    if (known !== undefined && known.epoch >= layout.epoch) return known;
    this.#known.set(layout.classId, layout);
    return layout;
  }

  async guard(classId: number, { isOutdated = false, ...options }: GuardOptions = {}): Promise<PlacementGuard> {
    const layout = await (isOutdated ? this.refresh(classId, options) : this.current(classId, options));
    return { classId, epoch: epochValue(layout) };
  }
}
