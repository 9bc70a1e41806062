/**
 * The signature of a form covers its policy document. Source: "Authenticating Requests: Browser-Based Uploads Using
 * POST", Amazon S3 API reference. Version 2 is accepted because boto3 uses it by default.
 */
import { createHmac } from 'node:crypto';
import { parseAmzDate, type Scope, signingAlgorithm } from '../../../contracts/s3/sigv4/canonical.ts';
import { s3Error } from '../errors.ts';
import { checkScopeDate, parseCredential } from '../signature/parse-signature.ts';
import { checkAge, maxExpiresSeconds } from '../signature/presigned.ts';
import type { Form } from './form.ts';

export type FormSignature = {
  readonly accessKeyId: string;
  readonly policy: string;
  readonly signature: string;
  /** Undefined for Signature Version 2. */
  readonly version4?: { readonly scope: Scope; readonly amzDate: string };
};

const version4Fields = ['x-amz-algorithm', 'x-amz-credential', 'x-amz-date', 'x-amz-signature'];
const version2Fields = ['awsaccesskeyid', 'signature'];

/** Returns undefined for an anonymous form. The signature is not verified here. */
export function parseFormSignature({ fields }: Form, nowMs: number): FormSignature | undefined {
  const [isVersion4, isVersion2] = [version4Fields, version2Fields].map((names) =>
    names.some((name) => fields.has(name)),
  );
  if (!isVersion4 && !isVersion2 && !fields.has('policy')) return undefined;
  if (isVersion4 && isVersion2) throw malformed('it mixes the fields of Signature Version 2 and 4');
  const field = (name: string) => {
    const value = fields.get(name);
    if (value === undefined) throw malformed(`it needs the field ${name}, before the file`);
    return value;
  };
  const policy = field('policy');
  if (isVersion2) return { policy, accessKeyId: field('awsaccesskeyid'), signature: field('signature') };
  if (field('x-amz-algorithm') !== signingAlgorithm) throw malformed(`x-amz-algorithm must be ${signingAlgorithm}`);
  const { accessKeyId, scope } = parseCredential(field('x-amz-credential'), malformed);
  const version4 = { scope, amzDate: field('x-amz-date') };
  const atMs = parseAmzDate(version4.amzDate);
  if (atMs === undefined) throw malformed('x-amz-date must have the format YYYYMMDDTHHMMSSZ');
  checkScopeDate(version4, malformed);
  checkAge(atMs, maxExpiresSeconds, nowMs);
  return { policy, accessKeyId, signature: field('x-amz-signature'), version4 };
}

export function signPolicyV2(secret: string, policy: string): string {
  return createHmac('sha1', secret).update(policy).digest('base64');
}

function malformed(why: string) {
  return s3Error('InvalidArgument', `The form is not signed correctly: ${why}`);
}
