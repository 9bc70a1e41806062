/** The part of the table of options (options.ts) for the root key and other access keys. */
import { lowestBandwidth } from '../teams/team.ts';
import { option, optional } from './option.ts';
import { accessKeyId, bytes, integer, oneOf, path, secretKey, switchValue, type ValueType } from './value.ts';

/** A rate, or `off`, which is read as 0. */
function orOff(rate: ValueType<number>): ValueType<number> {
  return {
    ...rate,
    form: `off|${rate.form}`,
    read: (text) => (text === 'off' ? 0 : rate.read(text)),
    print: (value) => (value === 0 ? 'off' : rate.print(value)),
  };
}

const bandwidth = orOff(bytes(lowestBandwidth, 2 ** 40));

export const keyOptions = {
  rootAccessKeyId: optional(
    accessKeyId,
    'access key id of the root user; by default a key is created at the first start',
  ),
  rootSecretKey: optional(secretKey, 'secret key of the root user; it is safer in a separate file'),
  rootSecretKeyFile: optional(path, 'file with the secret key of the root user'),
  policy: optional(path, 'file with the policy of the access key: an IAM policy document in JSON'),
  parent: optional(accessKeyId, 'access key that limits the new one: a request needs the permission of both'),
  maxRequests: optional(orOff(integer(1, 1_000_000)), 'most requests of the team per second, on each node'),
  maxRead: optional(bandwidth, 'most bytes that the team reads per second, on each node'),
  maxWrite: optional(bandwidth, 'most bytes that the team writes per second, on each node'),
  disable: option(switchValue, false, 'reject all requests of the access key or role, until it is enabled'),
  enable: option(switchValue, false, 'accept a disabled access key or role again'),
  newRootSecretFile: { ...optional(path, 'file with the new secret key of the root user'), flag: 'rootSecretKeyFile' },
  keepAdminKeys: option(switchValue, false, 'leave the full administrators enabled when the root key is replaced'),
  minioRoot: optional(accessKeyId, 'the root user of MinIO, whose service accounts are then imported, too'),
  adminAccess: {
    ...optional(oneOf('read-only', 'full'), 'a ready-made policy for the admin API, instead of --policy'),
    flag: 'admin',
  },
};
