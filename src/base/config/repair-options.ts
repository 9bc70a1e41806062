/** The part of the table of options (options.ts) for verification, repair and garbage collection. */
import { option, optional } from './option.ts';
import { bytes, duration, oneOf, switchValue } from './value.ts';

const day = 86_400_000;

export const repairOptions = {
  verifyReads: option(
    oneOf('window', 'always'),
    'window',
    'verify data on every read (`always`), or again after ten minutes while it stays in the page cache (`window`)',
  ),
  scrubPeriodMs: option(
    duration(60_000, 365 * day),
    14 * day,
    'time in which every copy and every catalog journal is read and verified once',
  ),
  collectPeriodMs: option(
    duration(100, 30 * day),
    600_000,
    'pause between two garbage collections; they run more often while a volume is over 80 % full',
  ),
  keepDeletedMs: optional(
    duration(0, 30 * day),
    'how long running downloads can still read deleted data; by default two hours, or less if space is short',
  ),
  lostAfterMs: option(
    duration(0, 30 * day),
    5_000,
    'time until an offline volume is replaced; 10 minutes for `serve`, and at least one if it hangs or is remote',
  ),
  warnAfterMs: option(
    duration(1_000, day),
    600_000,
    'how long a disk or node must stay slow to be reported; also the least time between two incidents of disk errors',
  ),
  autoDrain: option(oneOf('on', 'off'), 'on', 'drain a disk whose errors keep growing, if that is safe'),
  nodeLostAfterMs: optional(
    duration(0, 30 * day),
    'time until a node that is down is given up; by default 10 minutes, or lost-after if that is longer',
  ),
  repairRate: optional(
    bytes(1024, 2 ** 40),
    'most bytes per second that repairs and drains write to one volume; by default they only yield to clients',
  ),
  deep: option(switchValue, false, 'also decode every coded block, to find wrong fragments whose checksums are valid'),
};
