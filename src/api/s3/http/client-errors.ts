/**
 * Answers input that is not a valid HTTP request, and logs it. The error response is sent after the responses to
 * earlier requests and closes the connection.
 */
import type { Socket } from 'node:net';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { writeErrorXml } from '../../../contracts/s3/write-xml.ts';
import type { RequestId } from '../../../contracts/storage/ids.ts';
import { s3Error, toFailure } from '../errors.ts';
import type { S3Limits } from '../limits.ts';
import type { S3Log } from './request-record.ts';

/** An error code and reason, as llhttp reports them. */
export type ParserError = { readonly code?: string; readonly reason?: string };

const incomplete = 'HPE_INVALID_EOF_STATE';

/** The error for a request head that cannot be parsed. */
export function headFailure(error: ParserError): CopysetError {
  if (error.code === 'HPE_HEADER_OVERFLOW') return s3Error('RequestHeaderSectionTooLarge');
  if (error.code === 'ERR_HTTP_REQUEST_TIMEOUT') return s3Error('RequestTimeout');
  return s3Error('InvalidRequest', `The request is not valid HTTP/1.1${reason(error)}`);
}

/** The error for a body that has invalid framing or ended early. */
export function bodyFailure(error: ParserError): CopysetError {
  if (error.code === incomplete) {
    const details = { s3: 'IncompleteBody' };
    return new CopysetError('request.aborted', 'The connection ended in the middle of the body', { details });
  }
  return s3Error('InvalidRequest', `The framing of the body is not valid HTTP/1.1${reason(error)}`);
}

export function tunnelFailure(): CopysetError {
  return s3Error('NotImplemented', 'CONNECT is not supported; this server is not a proxy');
}

function reason(error: ParserError): string {
  return error.reason === undefined ? '' : `: ${error.reason}`;
}

type RefusalContext = { readonly requestId: RequestId; readonly log: S3Log };

type ServerDependencies = {
  readonly clock: Clock;
  readonly limits: Pick<S3Limits, 'lingerMs'>;
  readonly log: S3Log;
  readonly newRequestId: () => RequestId;
};

export function refuse(socket: Socket, error: CopysetError, server: ServerDependencies): void {
  const requestId = server.newRequestId();
  recordRefusal(error, { requestId, log: server.log, remoteAddress: socket.remoteAddress ?? '' });
  sendFinalError(socket, error, { ...server, requestId });
}

/** Logs and counts a refusal that belongs to no request. */
export function recordRefusal(
  error: CopysetError,
  { requestId, log, remoteAddress }: RefusalContext & { readonly remoteAddress: string },
): void {
  const nothing = { accessKeyId: undefined, action: undefined, operation: undefined, firstByteMs: undefined };
  const unread = { method: '', path: '', receivedBytes: 0, sentBytes: 0, durationMs: 0 };
  const { status, code } = toFailure(error);
  log({ ...nothing, ...unread, requestId, remoteAddress, status, code, error });
}

/**
 * Sends the response, and closes the connection when the client has done so, or after `lingerMs`. Closing it at once
 * would reset it if the client is still sending. nginx would then miss the response, and count a failure of this node.
 */
export function sendFinalError(
  socket: Socket,
  error: CopysetError,
  { clock, limits, requestId }: Pick<ServerDependencies, 'clock' | 'limits'> & { readonly requestId: RequestId },
): void {
  const { status, code, message } = toFailure(error);
  if (!socket.writable) {
    socket.destroy();
    return;
  }
  const body = writeErrorXml({ Code: code, Message: message, RequestId: requestId });
  const head = [
    `HTTP/1.1 ${status} ${code}`,
    `x-amz-request-id: ${requestId}`,
    'connection: close',
    'content-type: application/xml',
    `content-length: ${Buffer.byteLength(body)}`,
  ];
  const cancel = clock.timer(limits.lingerMs, () => socket.destroy());
  socket.once('close', cancel).on('error', () => undefined); // A 'close' event follows every error.
  socket.end([...head, '', body].join('\r\n'));
}
