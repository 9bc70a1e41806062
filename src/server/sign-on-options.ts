/** Reads the settings of the console's single sign-on. */
import { readFile } from 'node:fs/promises';
import type { SignOnSettings } from '../api/openid/sign-on.ts';
import { readAuthorities } from '../base/authorities-file.ts';
import type { ServerValues } from '../base/config/server-values.ts';
import { CopysetError } from '../base/errors.ts';

/** Returns undefined without single sign-on. The provider is not asked, so that its outage cannot delay the start. */
export async function signOnOf(options: ServerValues): Promise<SignOnSettings | undefined> {
  const { oidcIssuer: issuer, oidcClientId: clientId, oidcClientSecretFile, oidcScopes: scopes, oidcCa } = options;
  if ([issuer, clientId, oidcClientSecretFile, scopes, oidcCa].every((each) => each === undefined)) return undefined;
  if (issuer === undefined || clientId === undefined)
    throw new CopysetError('request.invalid', 'Single sign-on needs both oidc-issuer and oidc-client-id');
  const ca = oidcCa && (await readAuthorities(oidcCa));
  return { issuer, clientId, scopes, clientSecret: await readText(oidcClientSecretFile), ca };
}

async function readText(path: string | undefined): Promise<string | undefined> {
  try {
    return path && (await readFile(path, 'utf8')).trim();
  } catch (cause) {
    throw new CopysetError('request.invalid', `cannot read ${path}: ${(cause as Error).message}`, { cause });
  }
}
