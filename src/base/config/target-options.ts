/** The part of the table of options (options.ts) for the place to which objects are copied. */
import { KiB } from '../units.ts';
import { option, optional } from './option.ts';
import { anyText, bytes, path, switchValue } from './value.ts';

export const targetOptions = {
  toEndpoint: optional(anyText('URL'), 'address of the S3 service to export to'),
  toCredentials: optional(path, 'file with its access key, as for --from-credentials'),
  overwrite: option(
    switchValue,
    false,
    'replace existing objects in a restore, or what other programs changed in the target',
  ),
  delete: option(
    switchValue,
    false,
    'delete what the target has and the source has not; `import`, `export` and targets delete only their copies',
  ),
  bandwidth: optional(bytes(KiB, 2 ** 40), 'most bytes per second that are sent to the target'),
};
