/** Calls STS with a signer that is not ours. */
import { AwsV4Signer } from 'aws4fetch';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { findText } from '../../support/client.ts';

export type Key = AccessKey & { readonly sessionToken?: string };

export async function callSts(endpoint: string, parameters: Readonly<Record<string, string>>, key?: Key) {
  const body = new URLSearchParams({ Version: '2011-06-15', ...parameters }).toString();
  const request = { method: 'POST', body, headers: { 'content-type': 'application/x-www-form-urlencoded' } };
  const signed = key && (await new AwsV4Signer({ ...request, ...key, url: endpoint, service: 'sts' }).sign());
  const response = await fetch(endpoint, { ...request, ...(signed && { headers: signed.headers }) });
  const text = await response.text();
  const field = (name: string) => findText(text, name) ?? '';
  return {
    /** The status, followed by the code of the error. */
    result: `${response.status} ${field('Code')}`.trim(),
    field,
    key: {
      accessKeyId: field('AccessKeyId'),
      secretAccessKey: field('SecretAccessKey'),
      sessionToken: field('SessionToken'),
    },
  };
}

export const roleParameters = (role: string) => ({
  RoleArn: `arn:aws:iam::000000000000:role/${role}`,
  RoleSessionName: 'test',
});

export function assumeWithToken(endpoint: string, role: string, token: string, more: Record<string, string> = {}) {
  return callSts(endpoint, {
    Action: 'AssumeRoleWithWebIdentity',
    ...roleParameters(role),
    WebIdentityToken: token,
    ...more,
  });
}
