/** The settings that a seed chooses. */
import { pick, seededRandom } from '../../../src/base/random.ts';
import type { ReplicationLimits } from '../../../src/features/sites/replication.ts';

export type Settings = {
  readonly isMultiPrimary: boolean;
  readonly hasStandby: boolean;
  readonly failsOverAutomatically: boolean;
  readonly readsLatest: boolean;
  readonly isVersioned: boolean;
  /** Whether the seed has faults that may lose writes. The other seeds must lose nothing at all. */
  readonly isRough: boolean;
  /** Whether site `c` is added only during the story. */
  readonly addsSiteLate: boolean;
  readonly nodes: number;
  readonly limits: Pick<ReplicationLimits, 'maxLogChanges' | 'keepTombstonesMs'>;
  /** The chance of a duplicate at any time, and that of a late request. */
  readonly strayRate: number;
  readonly maxCatalogDelayMs: number;
};

export function chooseSettings(seed: number): Settings {
  const random = seededRandom(seed + 2 ** 30);
  const chance = (share: number) => random.float() < share;
  const isMultiPrimary = chance(0.7);
  const hasStandby = !isMultiPrimary && chance(0.65);
  return {
    isMultiPrimary,
    hasStandby,
    failsOverAutomatically: hasStandby && chance(0.7),
    readsLatest: chance(isMultiPrimary ? 0.15 : 0.5),
    isVersioned: chance(0.4),
    isRough: chance(0.6),
    addsSiteLate: chance(0.25),
    nodes: chance(0.1) ? 2 : 1,
    limits: {
      maxLogChanges: pick(random, [6, 20, 1_000_000, 1_000_000]),
      keepTombstonesMs: pick(random, [0, 0, 0, 86_400_000]),
    },
    strayRate: pick(random, [0.005, 0.02]),
    maxCatalogDelayMs: pick(random, [20, 20, 150]),
  };
}
