/** The benchmark and the simulation share this scenario, in which several edges load one model at the same time. */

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
