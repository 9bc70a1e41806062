/** The options that describe one volume, for `volume add` and `volume set`. */
import { optional } from './option.ts';
import { domain, storageKind, volumeWeight } from './value.ts';

export const volumeOptions = {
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
