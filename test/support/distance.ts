/** The links between machines in different locations, on a real network or a simulated one. */

export type Distance = {
  readonly roundTripMs: number;
  /** The share of the packets that are lost at random, in each direction. */
  readonly lossPercent: number;
};

/** The number of packets that were sent from one location to another, and how many of them were lost at random. */
export type Crossings = { readonly sent: number; readonly lost: number };
