/** The AWS SDK with its default settings, for the tests of encryption. */
import { S3 } from '@aws-sdk/client-s3';

type Target = { readonly endpoint: string; readonly accessKeyId: string; readonly secretAccessKey: string };

/** The client does not retry, so that a test sees every failure. */
export function sdkFor({ endpoint, accessKeyId, secretAccessKey }: Target): S3 & Disposable {
  const credentials = { accessKeyId, secretAccessKey };
  const s3 = new S3({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true, maxAttempts: 1 });
  return Object.assign(s3, { [Symbol.dispose]: () => s3.destroy() });
}

export async function download(s3: S3, input: Parameters<S3['getObject']>[0]): Promise<Buffer> {
  return Buffer.from((await (await s3.getObject(input)).Body?.transformToByteArray()) ?? []);
}

/** Resolves with the status and code of the error, such as `403 AccessDenied`, or with `ok`. */
export function outcome(call: Promise<unknown>): Promise<string> {
  type Failure = Error & { readonly $metadata?: { readonly httpStatusCode?: number } };
  return call.then(
    () => 'ok',
    ({ name, $metadata }: Failure) => `${$metadata?.httpStatusCode} ${name}`,
  );
}

export function encryptByDefault(s3: S3, Bucket: string, KMSMasterKeyID?: string) {
  const usual = { SSEAlgorithm: KMSMasterKeyID === undefined ? 'AES256' : 'aws:kms', KMSMasterKeyID } as const;
  const Rules = [{ ApplyServerSideEncryptionByDefault: usual }];
  return s3.putBucketEncryption({ Bucket, ServerSideEncryptionConfiguration: { Rules } });
}

export function customerKey(key: Buffer) {
  return { SSECustomerAlgorithm: 'AES256', SSECustomerKey: key.toString('base64') } as const;
}
