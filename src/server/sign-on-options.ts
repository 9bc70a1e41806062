/** Reads the settings of the console's single sign-on, and those for the tokens of pods. */

import { join, resolve } from 'node:path';
import type { OwnCluster } from '../api/openid/known-issuers.ts';
import type { SignOnSettings } from '../api/openid/sign-on.ts';
import { CopysetError } from '../base/errors.ts';
import { readAuthorities } from '../base/net/authorities-file.ts';
import { readTextFile } from '../base/text/text-file.ts';
import type { ServerValues } from './options/table.ts';

/** Returns undefined without single sign-on. The provider is not asked, so that its outage cannot delay the start. */
export async function signOnOf(options: ServerValues): Promise<SignOnSettings | undefined> {
  const { oidcIssuer: issuer, oidcClientId: clientId, oidcClientSecretFile, oidcScopes: scopes, oidcCa } = options;
  if ([issuer, clientId, oidcClientSecretFile, scopes, oidcCa].every((each) => each === undefined)) return undefined;
  if (issuer === undefined || clientId === undefined)
    throw new CopysetError('request.invalid', 'Single sign-on needs both oidc-issuer and oidc-client-id');
  const ca = oidcCa && (await readAuthorities(oidcCa));
  return { issuer, clientId, scopes, clientSecret: await readText(oidcClientSecretFile), ca };
}

/** The server's own token names the cluster's issuer, so the start does not depend on the API server either. */
export async function ownClusterOf(options: ServerValues): Promise<OwnCluster | undefined> {
  const { kubernetesAccessDir: directory, kubernetesUrl = 'https://kubernetes.default.svc' } = options;
  if (directory === undefined) return undefined;
  const path = join(directory, 'token');
  const issuer = await issuerOf((await readText(path)) ?? '');
  const ca = await readAuthorities(join(directory, 'ca.crt'));
  if (issuer !== undefined)
    return { issuer, ca, apiUrl: new URL(kubernetesUrl).origin, accessDirectory: resolve(directory) };
  throw new CopysetError(
    'request.invalid',
    `the file ${path} is not the token of a service account; check kubernetes-access-dir`,
  );
}

async function issuerOf(token: string): Promise<string | undefined> {
  const { decodeJwt } = await import('jose/jwt/decode');
  try {
    return decodeJwt(token).iss;
  } catch {
    return undefined; // The caller names the file.
  }
}

async function readText(path: string | undefined): Promise<string | undefined> {
  return path && (await readTextFile(path)).trim();
}
