/** The part of the table of options (options.ts) for volumes and the blocks on them. */

import { initialVolumes } from '../../contracts/options/initial-volumes.ts';
import { MiB } from '../units.ts';
import { option, optional } from './option.ts';
import { bytes, domain, integer, storageKind, switchValue, volumeWeight } from './value.ts';

export const volumeOptions = {
  volumes: option(
    initialVolumes,
    4,
    'volumes to create at the first start: a number of directories in the data directory, or a list of paths',
  ),
  replicas: optional(
    integer(1, 5),
    'copies of every block (M) in new buckets; by default one per failure domain up to 3, and 3 in a new site',
  ),
  blockBytes: option(bytes(MiB, 128 * MiB), 8 * MiB, 'block size of buckets without their own setting'),
  allowUnbalanced: option(switchValue, false, 'accept that the new volume stores much more than its share'),
  weight: optional(
    volumeWeight,
    "the volume's share of the data, where a typical volume has 1; by default it follows the capacity",
  ),
  domain: optional(domain, 'location of the new volume; volumes that share leading names can fail together'),
  kind: optional(
    storageKind,
    'kind of storage for placement rules, such as `nvme`; by default `disk`, or the scheme of the URL',
  ),
};
