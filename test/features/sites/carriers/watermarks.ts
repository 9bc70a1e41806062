/** Compares the watermarks that the nodes of both sites report with the versions that the replica lists. */
import { setTimeout as wait } from 'node:timers/promises';
import type { SiteNode } from '../../../support/machine-sites.ts';
import type { TwoSites, Version } from './two-sites.ts';

const pauseMs = 100;

export class WatermarkWatch {
  readonly violations: string[] = [];
  /** The samples in which the replica lacked an acknowledged version, so that a later watermark would be false. */
  samplesWhileBehind = 0;
  readonly #sites: TwoSites;
  readonly #versions: readonly Version[];
  readonly #watching: Promise<void>;
  #isEnded = false;

  constructor(sites: TwoSites, versions: readonly Version[]) {
    this.#sites = sites;
    this.#versions = versions;
    this.#watching = this.#watch();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isEnded = true;
    await this.#watching;
  }

  async #watch(): Promise<void> {
    const { home, replica } = this.#sites;
    for (let round = 0; !this.#isEnded; round++) {
      const [near, far] = [home, replica].map(({ nodes }) => nodes[round % nodes.length]) as [SiteNode, SiteNode];
      await Promise.all([this.#sample(near, far), wait(pauseMs)]);
    }
  }

  /** The watermarks are read before the listing. A node that is down reports nothing. */
  async #sample(near: SiteNode, far: SiteNode): Promise<void> {
    const reports = (await Promise.all([near.replication(), far.replication()])).flat();
    const acknowledged = this.#versions.filter(({ acknowledgedMs }) => acknowledgedMs !== undefined);
    const lacking = await this.#sites.lacking(acknowledged, far).catch(() => []);
    if (lacking.length > 0) this.samplesWhileBehind++;
    for (const { bucket, key, acknowledgedMs = 0 } of lacking) {
      const links = reports.filter((report) => report.bucket === bucket).flatMap((report) => report.links);
      const watermarkMs = Math.max(...links.map((link) => link.watermarkMs ?? 0));
      if (watermarkMs > acknowledgedMs)
        this.violations.push(`The watermark ${watermarkMs} covers ${bucket}/${key} of ${acknowledgedMs}.`);
    }
  }
}
