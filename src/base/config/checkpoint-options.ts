/** The part of the table of options (options.ts) for checkpoints and their rules. */
import { defaultGraceMs } from '../../contracts/checkpoints/contract.ts';
import { option, optional } from './option.ts';
import { anyText, duration, integer, switchValue } from './value.ts';

const day = 86_400_000;

export const checkpointOptions = {
  step: optional(integer(0, 10 ** 15 - 1), 'the training step that the checkpoint has saved'),
  rollback: option(switchValue, false, 'turn the run back to this step, and give up the higher ones'),
  each: optional(anyText('NAME'), "commit the run's checkpoints that have such names, as in `step-{step}/`"),
  lastFile: optional(anyText('NAME'), 'the file that a save writes after all others, such as `.metadata`'),
  copied: option(switchValue, false, 'after a copy that has changed ETags, renew the commits whose checksums match'),
  allowSmaller: option(switchValue, false, 'accept a checkpoint with less than 99 % of the bytes of the previous one'),
  keep: optional(integer(2, 1000), 'number of intact checkpoints that each run keeps; by default all'),
  every: optional(integer(1, 10 ** 15), 'also keep the checkpoints whose step is a multiple of this number'),
  ruleSites: {
    ...optional(integer(1, 8), 'number of sites that must have the newer checkpoints; by default 2 if replicated'),
    flag: 'sites',
  },
  graceMs: option(duration(0, 30 * day), defaultGraceMs, 'how long a superseded checkpoint stays for its readers'),
  off: option(switchValue, false, 'remove the rule; other rules still apply'),
  keepOff: { ...option(switchValue, false, 'remove the mark of the checkpoint'), flag: 'off' },
};
