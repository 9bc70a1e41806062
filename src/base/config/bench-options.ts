/** The part of the table of options (options.ts) for `copyset bench`. */
import { GiB, KiB, MiB } from '../units.ts';
import { option } from './option.ts';
import { bytes, integer, switchValue } from './value.ts';

export const benchOptions = {
  checkpointBytes: option(bytes(MiB, 1024 * GiB), GiB, 'size of the checkpoint that is saved, and loaded as a model'),
  samples: option(integer(1, 1_000_000), 2_000, 'number of objects in the data set'),
  sampleBytes: option(bytes(KiB, GiB), 128 * KiB, 'size of each object in the data set'),
  cleanUp: option(switchValue, false, 'measure nothing, and delete what a killed run has left in its folder'),
} as const;
