/** What the measurement and the simulation have in common: some edges load one model at the same moment. */

export type Scenario = {
  readonly edges: number;
  /** Otherwise each edge is alone. */
  readonly isFleet: boolean;
  readonly blocks: number;
  readonly blockBytes: number;
  /** The rate of every machine's link in each direction, including the site's. */
  readonly bytesPerSecond: number;
};

/** `ms` is the time until the last reader has the model, and `siteBytes` what the site has sent meanwhile. */
export type Load = { readonly ms: number; readonly siteBytes: number };
