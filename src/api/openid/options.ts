/** The options for OpenID providers. */
import { anyText, list, path } from '../../base/config/value.ts';
import { scoped } from '../../contracts/options/scope.ts';
import { inTopic } from '../../contracts/options/topics.ts';
import { issuerUrl } from '../../contracts/options/values.ts';

export const openidOptions = inTopic('Access', {
  oidcIssuer: scoped('site').optional(
    issuerUrl,
    'issuer URL of the OpenID provider with which people sign in to the console',
  ),
  oidcClientId: scoped('site').optional(anyText('ID'), 'client id of the console at this provider'),
  oidcClientSecretFile: scoped('file').optional(path, 'file with the client secret, unless the client is a public one'),
  oidcScopes: scoped('site').optional(
    list(anyText('SCOPE')),
    'scopes to ask for; by default openid, and email, profile and groups if offered',
  ),
  oidcCa: scoped('file').optional(
    path,
    "authorities (PEM) that sign the provider's certificate, if the system does not trust them",
  ),
  kubernetesAccessDir: scoped('machine').optional(
    path,
    "directory with a service account's token and ca.crt; lets roles trust the pods of that cluster",
  ),
  kubernetesUrl: scoped('machine').optional(
    issuerUrl,
    "that cluster's API server, if it is not https://kubernetes.default.svc",
  ),
});
