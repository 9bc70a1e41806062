/** The part of the table of options (options.ts) for checkpoint rules. */
import { defaultGraceMs } from '../checkpoints/contract.ts';
import { option, optional } from './option.ts';
import { anyText, duration, integer, switchValue } from './value.ts';

const day = 86_400_000;

export const checkpointOptions = {
  lastFile: optional(anyText('NAME'), 'the file of a checkpoint that is written after all others, such as `.metadata`'),
  keep: optional(integer(1, 1000), 'number of complete checkpoints that each run keeps; by default all'),
  every: optional(integer(1, 10 ** 15), 'also keep the checkpoints whose step is a multiple of this number'),
  ruleSites: {
    ...optional(integer(1, 8), 'number of sites that must have the newer checkpoints; by default 2 if replicated'),
    flag: 'sites',
  },
  graceMs: option(duration(0, 30 * day), defaultGraceMs, 'how long a superseded checkpoint stays for its readers'),
  off: option(switchValue, false, 'remove the rule; other rules still apply'),
  keepOff: { ...option(switchValue, false, 'remove the mark from all files of the checkpoint'), flag: 'off' },
};
