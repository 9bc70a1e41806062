/**
 * The form of requests to the Security Token Service (STS), and of its errors. It shares the S3 port, so that one
 * endpoint setting serves both. Source: AWS Security Token Service API reference, version 2011-06-15.
 */
import type { CopysetError } from '../../../base/errors.ts';
import { writeXml, type XmlFields } from '../../../contracts/s3/write-xml.ts';
import { type S3Code, type S3Failure, s3Error, toFailure } from '../errors.ts';
import { type Reply, textReply } from '../operation.ts';
import type { RequestHead } from '../request.ts';

const nameSpace = 'https://sts.amazonaws.com/doc/2011-06-15/';

/** The SDKs send the parameters in a form. People with curl put them into the query. */
export function isStsRequest({ method, target, headers }: RequestHead): boolean {
  if (method !== 'POST') return false;
  if (target !== '/') return /^\/\?(.*&)?Action=/.test(target);
  return /^application\/x-www-form-urlencoded\b/i.test(headers.all('content-type').join());
}

/** The status of each error of STS, and the S3 code under which logs and metrics count it. */
const stsCodes = {
  AccessDenied: [403, 'AccessDenied'],
  ExpiredToken: [403, 'ExpiredToken'],
  ExpiredTokenException: [400, 'ExpiredToken'],
  IDPCommunicationError: [400, 'ServiceUnavailable'],
  IncompleteSignature: [400, 'InvalidRequest'],
  InvalidAction: [400, 'InvalidRequest'],
  InvalidClientTokenId: [403, 'InvalidAccessKeyId'],
  InvalidIdentityToken: [400, 'InvalidToken'],
  MalformedPolicyDocument: [400, 'MalformedPolicy'],
  MissingAuthenticationToken: [403, 'AccessDenied'],
  PackedPolicyTooLarge: [400, 'InvalidArgument'],
  ValidationError: [400, 'InvalidArgument'],
} as const satisfies Record<string, readonly [number, S3Code]>;

type StsCode = keyof typeof stsCodes;

/** STS has other names for these errors of the code that it shares with the S3 API. */
const renamed: Readonly<Partial<Record<S3Code, StsCode>>> = {
  AuthorizationHeaderMalformed: 'IncompleteSignature',
  ExpiredToken: 'ExpiredToken',
  InvalidAccessKeyId: 'InvalidClientTokenId',
  InvalidToken: 'InvalidClientTokenId',
  MalformedPolicy: 'MalformedPolicyDocument',
};

/** Creates an error whose message is sent to the client, unless the client may only learn `shown`. */
export function stsError(code: StsCode, message: string, shown?: string): CopysetError {
  return s3Error(stsCodes[code][1], message, { sts: code, ...(shown !== undefined && { shown }) });
}

export function stsReply(action: string, result: XmlFields, requestId: string): Reply {
  const content = { [`${action}Result`]: result, ResponseMetadata: { RequestId: requestId } };
  return documentOf(`${action}Response`, content, requestId);
}

export function stsErrorReply(error: CopysetError, requestId: string): Reply {
  const failure: S3Failure = toFailure(error);
  const own = (error.details.sts as StsCode | undefined) ?? renamed[failure.code];
  const status = own === undefined ? failure.status : stsCodes[own][0];
  const Message = String(error.details.shown ?? failure.message);
  const fields = { Type: status < 500 ? 'Sender' : 'Receiver', Code: own ?? failure.code, Message };
  return { ...documentOf('ErrorResponse', { Error: fields, RequestId: requestId }, requestId), status };
}

function documentOf(root: string, content: XmlFields, requestId: string): Reply {
  const reply = textReply('text/xml', writeXml(root, content, nameSpace));
  return { ...reply, headers: { ...reply.headers, 'x-amzn-requestid': requestId, 'cache-control': 'no-store' } };
}
