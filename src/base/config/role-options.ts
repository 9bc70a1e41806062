/** The part of the table of options (options.ts) for roles and single sign-on. */
import { optional } from './option.ts';
import { accessKeyId, anyText, duration, list, path, switchValue, type ValueType } from './value.ts';

const issuerUrl: ValueType<string> = {
  form: 'https://…',
  read: (text) =>
    /^(https:\/\/|http:\/\/(localhost|127\.0\.0\.1)[:/])[^?#@\s]+$/.test(text) && URL.canParse(text) ? text : undefined,
  print: String,
};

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

export const roleOptions = {
  oidcIssuer: optional(issuerUrl, 'issuer URL of the OpenID provider with which people sign in to the console'),
  oidcClientId: optional(anyText('ID'), 'client id of the console at this provider'),
  oidcClientSecretFile: optional(path, 'file with the client secret, unless the client is a public one'),
  oidcScopes: optional(
    list(anyText('SCOPE')),
    'scopes to ask for; by default openid, and email, profile and groups if offered',
  ),
  oidcCa: optional(path, "authorities (PEM) that sign the provider's certificate, if the system does not trust them"),
  kubernetesAccessDir: optional(
    path,
    "directory with a service account's token and ca.crt; lets roles trust the pods of that cluster",
  ),
  kubernetesUrl: optional(issuerUrl, "that cluster's API server, if it is not https://kubernetes.default.svc"),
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
} as const;
