/**
 * The S3 error codes with their HTTP status and text, and the mapping from the store's errors to these codes. The
 * client sees the store's own message only if that message describes the request, because other messages could contain
 * file paths. Temporary failures get status 500 or 503, because SDKs retry those statuses.
 */

import { isSubcode, subcodes } from '../../base/error-subcodes.ts';
import { CopysetError, type ErrorCode, type ErrorDetails, type ErrorKind, toCopysetError } from '../../base/errors.ts';
import type { Action, Resource } from '../../contracts/policy/action.ts';

type Entry = { readonly status: number; readonly text: string };

export const s3Codes = {
  AccessControlListNotSupported: {
    status: 400,
    text:
      'ACLs are disabled in this bucket (BucketOwnerEnforced): send no ACL, or bucket-owner-full-control. ' +
      'PutBucketOwnershipControls with BucketOwnerPreferred enables them',
  },
  AccessForbidden: { status: 403, text: 'The CORS configuration of the bucket does not allow this request' },
  AccessDenied: { status: 403, text: 'Access denied' },
  AuthorizationHeaderMalformed: { status: 400, text: 'The authorization header is malformed' },
  AuthorizationQueryParametersError: { status: 400, text: 'The signature in the query is malformed' },
  BadDigest: { status: 400, text: 'The body does not match the checksum that was sent' },
  BadRequest: { status: 400, text: 'The request is not valid' },
  BucketAlreadyExists: { status: 409, text: 'Another site has a bucket of this name' },
  BucketAlreadyOwnedByYou: { status: 409, text: 'The bucket already exists and belongs to you' },
  BucketNotEmpty: { status: 409, text: 'The bucket is not empty' },
  CheckpointTooSmall: { status: 400, text: 'The Copyset checkpoint is smaller than the previous one' },
  EntityTooLarge: { status: 400, text: 'The body is larger than the limit' },
  EntityTooSmall: { status: 400, text: 'A part other than the last one is smaller than 5 MiB' },
  ExpiredToken: { status: 400, text: 'The session token has expired' },
  IllegalVersioningConfigurationException: { status: 400, text: 'The versioning configuration is not valid' },
  IncompleteBody: { status: 400, text: 'The body is shorter than its declared length' },
  InsufficientStorage: {
    status: 503,
    text: 'The volumes are out of space or inodes, or have reached a quota; reads still work, and usually deletes',
  },
  InternalError: { status: 500, text: 'An internal error occurred; try again' },
  InvalidAccessKeyId: { status: 403, text: 'The access key id does not exist' },
  InvalidArgument: { status: 400, text: 'An argument is invalid' },
  InvalidBucketAclWithObjectOwnership: {
    status: 400,
    text: 'BucketOwnerEnforced needs a private bucket ACL',
  },
  InvalidBucketName: { status: 400, text: 'The bucket name is not valid' },
  InvalidBucketState: { status: 409, text: 'The request is not valid in the current state of the bucket' },
  InvalidDigest: { status: 400, text: 'The Content-MD5 is not valid' },
  InvalidEncryptionAlgorithmError: { status: 400, text: 'The algorithm for a customer-provided key must be AES256' },
  InvalidPart: { status: 400, text: 'A part does not exist or has a different ETag' },
  InvalidPartOrder: { status: 400, text: 'The parts are not in ascending order' },
  InvalidPartNumber: { status: 416, text: 'The object has no such part' },
  InvalidPolicyDocument: { status: 400, text: 'The policy of the form is not valid' },
  InvalidRange: { status: 416, text: 'The range cannot be satisfied' },
  InvalidRedirectLocation: { status: 400, text: 'A redirect location must begin with /, http:// or https://' },
  InvalidRequest: { status: 400, text: 'The request is not valid' },
  InvalidRetentionPeriod: { status: 400, text: 'The default retention period is not valid' },
  InvalidTag: { status: 400, text: 'A tag is not valid' },
  InvalidToken: { status: 400, text: 'The session token is malformed, or no longer valid' },
  InvalidURI: { status: 400, text: 'The request target cannot be parsed' },
  KeyTooLongError: { status: 400, text: 'The key is longer than 1024 bytes' },
  LockHeld: { status: 409, text: 'Another client holds the Copyset lock; try again' },
  'KMS.DisabledException': { status: 400, text: 'The key service no longer decrypts with this key' },
  'KMS.NotFoundException': { status: 400, text: 'The named key does not exist' },
  MalformedPolicy: { status: 400, text: 'The policy is not valid' },
  MalformedPOSTRequest: { status: 400, text: 'The body is not well-formed multipart/form-data' },
  MalformedXML: { status: 400, text: 'The XML is not well-formed or does not match the schema' },
  MaxMessageLengthExceeded: { status: 400, text: 'The request document is too large' },
  MaxPostPreDataLengthExceededError: { status: 400, text: 'The fields before the file are larger than 20 KiB' },
  MetadataTooLarge: { status: 400, text: 'The user metadata is larger than 2 KiB' },
  MethodNotAllowed: { status: 405, text: 'The method is not allowed for this resource' },
  MissingContentLength: { status: 411, text: 'The Content-Length header is required' },
  NoSuchBucket: { status: 404, text: 'The bucket does not exist' },
  NoSuchBucketPolicy: { status: 404, text: 'The bucket has no policy' },
  NoSuchCORSConfiguration: { status: 404, text: 'The bucket has no CORS configuration' },
  NoSuchKey: { status: 404, text: 'The key does not exist' },
  NoSuchLifecycleConfiguration: { status: 404, text: 'The bucket has no lifecycle configuration' },
  NoSuchObjectLockConfiguration: { status: 404, text: 'The version has no such object lock setting' },
  NoSuchPublicAccessBlockConfiguration: { status: 404, text: 'The bucket has no public access block' },
  NoSuchTagSet: { status: 404, text: 'The bucket has no tags' },
  NoSuchUpload: {
    status: 404,
    text: 'The upload does not exist; it may have been completed or aborted, or have ended when the home moved',
  },
  NoSuchVersion: { status: 404, text: 'The object has no such version' },
  NoSuchWebsiteConfiguration: { status: 404, text: 'The bucket has no website configuration' },
  NotImplemented: { status: 501, text: 'Not supported' },
  ObjectLockConfigurationNotFoundError: { status: 404, text: 'The bucket has no object lock configuration' },
  OperationAborted: { status: 409, text: 'Another operation changed the same resource; try again' },
  OwnershipControlsNotFoundError: { status: 404, text: 'The bucket has no ownership controls' },
  PreconditionFailed: { status: 412, text: 'A condition of the request is not met' },
  QuotaExceeded: { status: 403, text: 'The quota of the bucket is exceeded; delete objects' },
  ReplicationConfigurationNotFoundError: {
    status: 404,
    text: 'The bucket has no S3 replication configuration; `copyset status` shows its replication between sites',
  },
  RequestHeaderSectionTooLarge: { status: 431, text: 'The headers are larger than the limit' },
  RequestTimeout: { status: 408, text: 'The request did not arrive in time' },
  RequestTimeTooSkewed: { status: 403, text: 'The clocks of client and server differ by more than 15 minutes' },
  ServerSideEncryptionConfigurationNotFoundError: { status: 404, text: 'The bucket has no encryption configuration' },
  ServiceUnavailable: { status: 503, text: 'The service is temporarily unavailable; try again' },
  SignatureDoesNotMatch: {
    status: 403,
    text: 'The signature does not match; check the secret access key',
  },
  SlowDown: {
    status: 503,
    text: 'The server is busy, or your team has reached one of its limits; reduce the request rate and try again',
  },
  TooManyBuckets: { status: 400, text: 'The site has reached its limit of buckets' },
  TooManyLocks: { status: 403, text: 'The access key holds too many Copyset locks' },
  XAmzContentSHA256Mismatch: { status: 400, text: 'The body does not match x-amz-content-sha256' },
} as const satisfies Record<string, Entry>;

export type S3Code = keyof typeof s3Codes;

/**
 * An error response. `fields` holds additional elements of the error document, and `headers` holds additional response
 * headers.
 */
export type S3Failure = {
  readonly code: S3Code;
  readonly status: number;
  readonly message: string;
  readonly fields: Readonly<Record<string, string>>;
  readonly headers: Readonly<Record<string, string>>;
};

/**
 * Creates an error with an S3 code. The client gets the message, so the message must describe nothing but the request.
 */
export function s3Error(code: S3Code, message: string = s3Codes[code].text, details: ErrorDetails = {}): CopysetError {
  return new CopysetError(codeOfStatus[s3Codes[code].status] ?? 'request.invalid', message, {
    details: { ...details, s3: code },
  });
}

/** The error for a permission that the sender lacks. */
export function accessDenied(action: Action, resource?: Resource, advice?: string): CopysetError {
  return s3Error('AccessDenied', `Access denied: ${lacking(action, resource)}${advice ? `. ${advice}` : ''}`);
}

/** Describes a missing permission. `resource` is given if it is an object other than the target of the request. */
export function lacking(action: Action, { bucket, key }: Resource = {}): string {
  return `the policies do not allow ${action} for ${key === undefined ? 'this request' : `s3://${bucket}/${key}`}`;
}

const codeOfStatus: Readonly<Record<number, ErrorCode>> = {
  403: 'access.denied',
  404: 'not_found',
  412: 'precondition_failed',
  501: 'unsupported',
  503: 'busy',
};

/**
 * The fallback for errors that `byCode` does not list. A temporary problem gets a code that clients retry, and
 * everything else is an internal error.
 */
const byKind: Readonly<Record<ErrorKind, S3Code>> = {
  request: 'InternalError',
  retry: 'ServiceUnavailable',
  wait: 'ServiceUnavailable',
  repair: 'ServiceUnavailable',
  bug: 'InternalError',
};

const byCode: Readonly<Partial<Record<ErrorCode, S3Code>>> = {
  'request.invalid': 'InvalidArgument',
  'request.too_large': 'EntityTooLarge',
  'request.digest_mismatch': 'BadDigest',
  not_found: 'NoSuchKey',
  already_exists: 'BucketAlreadyOwnedByYou',
  not_empty: 'BucketNotEmpty',
  precondition_failed: 'PreconditionFailed',
  'access.denied': 'AccessDenied',
  'object.locked': 'AccessDenied',
  conflict: 'OperationAborted',
  busy: 'SlowDown',
  'disk.full': 'InsufficientStorage',
  'format.damaged': 'InternalError',
  unsupported: 'NotImplemented',
};

/** The errors whose messages describe nothing but the request and can therefore be sent to the client. */
const codesWithSafeMessages: ReadonlySet<ErrorCode> = new Set([
  'request.invalid',
  'request.too_large',
  'unsupported',
  'site.not_home',
  'object.locked',
]);

/** The messages of errors with these values of `details.what` are safe, too. */
const safeSubjects: ReadonlySet<unknown> = new Set(['replicated', 'lock', 'edge', 'hub', 'fork']);

/** Messages that replace the general text of the S3 code for these errors of the store. */
const texts: Readonly<Partial<Record<ErrorCode, string>>> = {
  'block.unavailable': 'No intact copy of the data can be read at the moment',
  'key.unavailable': 'The encryption key is not available to the server at the moment',
  'catalog.damaged': "The store's metadata is damaged, and an operator must repair it",
  'kv.unreachable': "The database with the store's metadata does not answer; try again",
  'write.not_durable': 'Too few volumes are available to store the data safely; try again',
  'site.unreachable': 'This request needs another site of the bucket, which does not answer; try again',
};

/** If one of the store's error codes has several meanings, `details.what` or `details.reason` selects the S3 code. */
const subjects: Readonly<Record<string, S3Code>> = {
  'conflict lock': 'LockHeld',
  'request.too_large lock': 'TooManyLocks',
  'not_found bucket': 'NoSuchBucket',
  'not_found object': 'NoSuchKey',
  'not_found upload': 'NoSuchUpload',
  'not_found part': 'InvalidPart',
  'not_found version': 'NoSuchVersion',
  'not_found delete_marker': 'MethodNotAllowed',
  'request.invalid part': 'InvalidPartNumber',
  'request.invalid part_order': 'InvalidPartOrder',
  'request.invalid checkpoint_rule': 'InvalidRequest',
  'request.invalid checkpoint_size': 'CheckpointTooSmall',
  'request.invalid checksum': 'InvalidRequest',
  'request.invalid customer-key': 'InvalidRequest',
  'request.invalid key-name': 'KMS.NotFoundException',
  'request.invalid key-version': 'KMS.DisabledException',
  'request.invalid copy_size': 'InvalidRequest',
  'request.invalid part_size': 'EntityTooSmall',
  'request.invalid object_lock': 'InvalidRequest',
  'request.invalid bucket_state': 'InvalidBucketState',
  'request.invalid policy': 'MalformedPolicy',
  'request.invalid range': 'InvalidRange',
  'request.invalid upload_size': 'InvalidRequest',
  'request.invalid bucket-name': 'InvalidBucketName',
  'request.invalid incomplete-body': 'IncompleteBody',
  'request.too_large buckets': 'TooManyBuckets',
  'request.too_large key': 'KeyTooLongError',
  'request.too_large quota': 'QuotaExceeded',
};

/** Converts any error into an S3 error response. */
export function toFailure(thrown: unknown): S3Failure {
  const error = toCopysetError(thrown);
  const own = ownCode(error);
  const code = own ?? subjectCode(error) ?? byCode[error.code] ?? byKind[error.kind];
  const { status, text } = s3Codes[code];
  const isSafe = own !== undefined || codesWithSafeMessages.has(error.code) || safeSubjects.has(error.details.what);
  const subcode = isSubcode(error.details.obstacle) ? error.details.obstacle : undefined;
  const fixedText = subcode === undefined ? (texts[error.code] ?? text) : subcodes[subcode].text;
  const message = isSafe ? error.message : fixedText;
  // S3 has no codes for these causes, so our own clients get the store's code in a header.
  const storeCode = error.code === 'block.unavailable' ? error.code : subcode;
  const headers = { ...headersOf(code, error.details), ...(storeCode && { 'x-copyset-error': storeCode }) };
  return { code, status, message, fields: fieldsOf(code, error.details), headers };
}

function fieldsOf(code: S3Code, { bytes, condition }: ErrorDetails): Readonly<Record<string, string>> {
  if (code === 'InvalidRange' && bytes !== undefined) return { ActualObjectSize: String(bytes) };
  return code === 'PreconditionFailed' && condition !== undefined ? { Condition: String(condition) } : {};
}

/** The value of the Retry-After header (RFC 9110, section 10.2.3). SDKs use their own exponential backoff instead. */
const retryAfterSeconds = '1';

/**
 * Returns the additional headers of an error response. Errors about delete markers have special headers
 * (docs.aws.amazon.com/AmazonS3/latest/userguide/DeleteMarker.html).
 */
function headersOf(code: S3Code, { what, deleteMarker, versionId }: ErrorDetails): Readonly<Record<string, string>> {
  if (code === 'SlowDown') return { 'retry-after': retryAfterSeconds };
  const allowed: Readonly<Record<string, string>> = code === 'MethodNotAllowed' ? { allow: 'DELETE' } : {};
  if (what !== 'delete_marker' && deleteMarker !== true) return allowed;
  const version = versionId === undefined ? {} : { 'x-amz-version-id': String(versionId) };
  return { ...allowed, 'x-amz-delete-marker': 'true', ...version };
}

function ownCode({ details }: CopysetError): S3Code | undefined {
  const code = details.s3;
  return typeof code === 'string' && Object.hasOwn(s3Codes, code) ? (code as S3Code) : undefined;
}

function subjectCode({ code, details }: CopysetError): S3Code | undefined {
  const subject = `${code} ${String(details.what ?? details.reason)}`;
  return Object.hasOwn(subjects, subject) ? subjects[subject] : undefined;
}
