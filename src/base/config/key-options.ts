/** The part of the table of options (options.ts) for the root key and other access keys. */
import { option, optional } from './option.ts';
import { accessKeyId, oneOf, path, secretKey, switchValue } from './value.ts';

export const keyOptions = {
  rootAccessKeyId: optional(
    accessKeyId,
    'access key id of the root user; by default a key is created at the first start',
  ),
  rootSecretKey: optional(secretKey, 'secret key of the root user; it is safer in a separate file'),
  rootSecretKeyFile: optional(path, 'file with the secret key of the root user'),
  policy: optional(path, 'file with the policy of the access key: an IAM policy document in JSON'),
  parent: optional(accessKeyId, 'access key that limits the new one: a request needs the permission of both'),
  keepAdminKeys: option(switchValue, false, 'leave the full administrators enabled when the root key is replaced'),
  adminAccess: {
    ...optional(oneOf('read-only', 'full'), 'a ready-made policy for the admin API, instead of --policy'),
    flag: 'admin',
  },
};
