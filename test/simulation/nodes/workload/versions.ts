/** Checks that acknowledged versions stay, and deletes old ones so that their blocks become garbage. */
import type { ObjectPath } from '../../../../src/store/object/store.ts';
import { Violation } from '../../model/violation.ts';
import type { SimulatedSite } from '../site/site.ts';
import { buckets } from './contents.ts';

const everything = { prefix: '', delimiter: '', after: undefined, limit: 1000 };

export class Versions {
  readonly #site: SimulatedSite;
  /** Each entry is a bucket, a key and a version id. */
  readonly #acknowledged = new Set<string>();
  readonly #pruned = new Set<string>();

  constructor(site: SimulatedSite) {
    this.#site = site;
  }

  acknowledged({ bucket, key }: ObjectPath, versionId: string | undefined): void {
    if (versionId === undefined || versionId === 'null') return;
    const name = `${bucket} ${key} ${versionId}`;
    if (this.#acknowledged.has(name)) throw new Violation(`two writes got the version ${name}`);
    this.#acknowledged.add(name);
  }

  /** The version `null` is left alone, because it may be the current one by the time a delete arrives. */
  async prune(timeoutMs: number): Promise<void> {
    const site = this.#site;
    for (const { name: bucket } of buckets.filter(({ versioning }) => versioning !== undefined)) {
      const expected = [...this.#acknowledged].filter((name) => name.startsWith(`${bucket} `));
      const { versions } = await site.request(
        ({ store }, call) => store.listVersions(bucket, everything, call),
        timeoutMs,
      );
      const listed = new Set(versions.map(({ key, versionId }) => `${bucket} ${key} ${versionId}`));
      const lost = expected.find((name) => !listed.has(name) && !this.#pruned.has(name));
      if (lost !== undefined) throw new Violation(`the acknowledged version ${lost} is gone`);
      for (const { key, versionId } of versions.filter((each) => !each.isLatest && each.versionId !== 'null')) {
        this.#pruned.add(`${bucket} ${key} ${versionId}`);
        await site.request(({ store }, call) => store.delete(bucket, key, { ...call, versionId }), timeoutMs);
        site.world.tally.operated('delete of a version');
      }
    }
  }
}
