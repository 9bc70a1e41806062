/**
 * Tells tools that were written for MinIO what replaces its own APIs here. docs/operating/move-from-minio.md has the
 * same advice as a table.
 */
import type { CopysetError } from '../../base/errors.ts';
import { type S3Code, s3Error, toFailure } from './errors.ts';
import type { RequestHead } from './request.ts';

type Advice = readonly (readonly [request: RegExp, feature: string, replacement: string])[];

const extensions: Advice = [
  [/[?&]events=s3/, 'Listening for events (mc watch)', 'send them to a webhook with `mc event add --event put,delete`'],
  [
    /[?&]replication-(metrics|reset|check)/,
    "MinIO's replication",
    'use `copyset bucket replicate` and `copyset status`',
  ],
];

const paths: Advice = [
  [
    /^\/minio\/admin\/v\d/,
    "MinIO's admin API",
    'use `copyset status`, `copyset key` and the others in `copyset --help`',
  ],
  [
    /^\/minio\/health\//,
    "MinIO's health check",
    'use /healthz and /readyz at the address in the option metrics-listen',
  ],
  [
    /^\/minio\/(v2\/metrics|metrics\/v3|prometheus\/metrics)/,
    "MinIO's path for metrics",
    'use /metrics at the address in the option metrics-listen',
  ],
];

/**
 * These requests would otherwise be taken for listings, because unknown parameters of a GET are ignored. They do not
 * get `NotImplemented`, because `mc watch` hides the message of that error.
 */
export function refuseMinioExtension({ method, target }: RequestHead): void {
  const refusal =
    method === 'GET' && target.includes('?') ? refusalOf(extensions, target, 'InvalidRequest') : undefined;
  if (refusal !== undefined) throw refusal;
}

/** MinIO's tools get these errors, because there is no bucket `minio` or because they sign in their own way. */
const misleadingCodes: readonly S3Code[] = ['NoSuchBucket', 'AuthorizationHeaderMalformed', 'InvalidArgument'];

/** Only the error of a failed request is replaced, so a bucket named `minio` works like any other. */
export function explainMinioPath({ target }: RequestHead, error: CopysetError): CopysetError {
  const refusal = refusalOf(paths, target, 'NotImplemented');
  return refusal !== undefined && misleadingCodes.includes(toFailure(error).code) ? refusal : error;
}

function refusalOf(advice: Advice, target: string, code: S3Code): CopysetError | undefined {
  const [, feature, replacement] = advice.find(([request]) => request.test(target)) ?? [];
  return feature === undefined ? undefined : s3Error(code, `${feature} is not supported; ${replacement}`);
}
