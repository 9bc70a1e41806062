/** The options of the commands for access keys and roles. */
import { option, optional } from '../../../base/config/option.ts';
import {
  anyText,
  bytes,
  duration,
  integer,
  list,
  oneOf,
  path,
  switchValue,
  type ValueType,
} from '../../../base/config/value.ts';
import { lowestBandwidth } from '../../../base/teams/team.ts';
import { inTopic } from '../../../contracts/options/topics.ts';
import { accessKeyId, issuerUrl } from '../../../contracts/options/values.ts';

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

/** The flag is repeated for several names. Commas do not separate them, because LDAP groups have commas. */
const names: ValueType<readonly string[]> = {
  form: 'NAME',
  read: (text) =>
    text
      .split('\n')
      .map((line) => line.replace(/^\d+ /, ''))
      .filter((name) => name !== ''),
  print: (values) => values.join(' '),
  repeats: true,
  isOrdered: true,
};

export const accessOptions = inTopic('Access', {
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
  roleGroups: { ...optional(names, 'group whose members have the role; repeat it for more'), flag: 'group' },
  roleSubjects: {
    ...optional(names, 'subject that has the role, such as system:serviceaccount:ml:trainer; * is a wildcard'),
    flag: 'subject',
  },
  roleKeys: { ...optional(list(accessKeyId), 'access keys that may assume the role'), flag: 'key' },
  roleIssuer: {
    ...optional(
      issuerUrl,
      "issuer of the tokens; by default the server's oidc-issuer, or its cluster for service accounts",
    ),
    flag: 'issuer',
  },
  roleAudiences: {
    ...optional(
      names,
      "audience that a token must name; by default the server's oidc-client-id, or `copyset` in its cluster",
    ),
    flag: 'audience',
  },
  groupsClaim: optional(anyText('CLAIM'), 'the JWT claim that lists the groups, if it is not `groups`'),
  issuerCa: optional(
    path,
    "authorities (PEM) that sign the issuer's certificate, if the system does not trust them; `none` removes them",
  ),
  issuerKeys: optional(path, "file with the issuer's public keys (JWKS), if the servers cannot fetch them"),
  maxSessionMs: optional(duration(900_000, 43_200_000), 'longest session of the role; 8h by default'),
  endSessions: optional(switchValue, 'make all temporary credentials of the role invalid'),
});
