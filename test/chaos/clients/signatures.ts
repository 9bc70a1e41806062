/** The ways in which a client can prove who it is, besides a signature in a header. */
import { makeToken } from '../../../src/contracts/hub/tokens.ts';
import type { Ask } from '../../support/client.ts';
import { presign, presignV2, sign } from '../../support/s3-signer.ts';
import type { Endpoint, Tenant } from './endpoints.ts';

/** The last two are leaked signatures: one has expired, and the other was made for something else. */
export type Proof = 'none' | 'presigned' | 'presigned with version 2' | 'expired' | 'misused';

const lifeMs = 300_000;
/** An expired proof is younger than the 15 minutes by which clocks may differ. */
const expiredAgeMs = 600_000;

function signingMs({ host }: Endpoint, { proof }: Tenant): number {
  return Date.now() + host.clockAheadMs - (proof === 'expired' ? expiredAgeMs : 0);
}

export function amzDateOf(ms: number): string {
  return new Date(ms).toISOString().replace(/[-:]|\.\d+/g, '');
}

/** Returns the request in the form in which this tenant sends it. */
export function withProof(endpoint: Endpoint, tenant: Tenant, ask: Ask): Ask {
  const { proof, sessionToken } = tenant;
  const { method, target, headers = [] } = ask;
  if (proof === 'none') return { ...ask, isUnsigned: true };
  if (ask.token !== undefined || ask.isUnsigned) return ask;
  if (sessionToken !== undefined) return { ...ask, headers: [...headers, ['x-amz-security-token', sessionToken]] };
  if (proof === undefined) return ask;
  const signedMs = signingMs(endpoint, tenant);
  const [path = ''] = target.split('?');
  const signedPath = proof === 'misused' ? `${path}-other` : path;
  const fitsVersion2 = method === 'GET' && path === target && headers.length === 0;
  const url =
    fitsVersion2 && proof !== 'presigned'
      ? presignV2(tenant, { method, path: signedPath, expires: Math.floor((signedMs + lifeMs) / 1000) })
      : presign(
          tenant,
          {
            method,
            target: signedPath + target.slice(path.length),
            headers: [['host', `${endpoint.host.address}:${endpoint.port ?? 9000}`], ...headers],
            payload: 'UNSIGNED-PAYLOAD',
            amzDate: amzDateOf(signedMs),
          },
          { expires: String(lifeMs / 1000) },
        ).target;
  return { ...ask, target: path + url.slice(signedPath.length), isUnsigned: true };
}

export function hubTokenOf(endpoint: Endpoint, tenant: Tenant, bucket: string): string {
  const { accessKeyId, secretAccessKey, sessionToken, proof } = tenant;
  const expiresAtMs = proof === 'expired' ? signingMs(endpoint, tenant) + lifeMs : undefined;
  const scope = proof === 'misused' ? '/api/whoami-v2' : undefined;
  return makeToken({ accessKeyId, sessionToken, expiresAtMs, scope }, secretAccessKey, bucket);
}

type Upload = { readonly bucket: string; readonly key: string; readonly content: Buffer };

/** Returns the request with which a browser uploads a file. */
export function formOf(endpoint: Endpoint, tenant: Tenant, { bucket, key, content }: Upload): Ask {
  const signedMs = signingMs(endpoint, tenant);
  const amzDate = amzDateOf(signedMs);
  const { seed } = sign(tenant, { method: 'POST', target: '/', headers: [], payload: '', amzDate });
  const signing = {
    'x-amz-algorithm': 'AWS4-HMAC-SHA256',
    'x-amz-credential': `${tenant.accessKeyId}/${seed.scope}`,
    'x-amz-date': amzDate,
    ...(tenant.sessionToken && { 'x-amz-security-token': tenant.sessionToken }),
  };
  const conditions = [
    ['starts-with', '$key', tenant.proof === 'misused' ? 'other/' : key],
    ...Object.entries({ bucket, ...signing }).map(([name, value]) => ({ [name]: value })),
  ];
  const policy = btoa(JSON.stringify({ expiration: new Date(signedMs + lifeMs), conditions }));
  const signed = { ...signing, policy, 'x-amz-signature': seed.key.sign(policy).toString('hex') };
  const head = (name: string) => `--next-field\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n`;
  const fields = Object.entries({ key, ...(tenant.proof !== 'none' && signed) });
  const start = fields.map(([name, value]) => `${head(name)}${value}\r\n`).join('') + head('file');
  const body = Buffer.concat([Buffer.from(start), content, Buffer.from('\r\n--next-field--\r\n')]);
  const headers = [['content-type', 'multipart/form-data; boundary=next-field']] as const;
  return { method: 'POST', target: `/${bucket}`, headers, body, isUnsigned: true };
}
