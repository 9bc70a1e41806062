/** The part of the table of options (options.ts) for imports, exports and targets. */
import { KiB } from '../units.ts';
import { option, optional } from './option.ts';
import { anyText, bytes, path, switchValue } from './value.ts';

export const targetOptions = {
  fromEndpoint: optional(anyText('URL'), 'address of the S3 service to import from'),
  fromCredentials: optional(
    path,
    'file with its access key, in the format of ~/.aws/credentials; without it, requests are anonymous',
  ),
  allBuckets: option(switchValue, false, 'copy all buckets of the service, under the same names'),
  currentOnly: option(
    switchValue,
    false,
    'copy only the current versions, and leave the versioning of the target alone',
  ),
  asCache: option(
    switchValue,
    false,
    'make the target equal to the current objects of the source, and delete outdated copies',
  ),
  toEndpoint: optional(anyText('URL'), 'address of the S3 service to export to'),
  toCredentials: optional(path, 'file with its access key, as for --from-credentials'),
  overwrite: option(switchValue, false, 'replace what other programs changed in the target'),
  plainText: option(switchValue, false, 'let the target store the copies of encrypted objects as plain text'),
  delete: option(
    switchValue,
    false,
    'delete what the target has and the source has not; `import`, `export` and targets delete only their copies',
  ),
  bandwidth: optional(bytes(KiB, 2 ** 40), 'most bytes per second that are sent to the target'),
};
