/** Connects to the Hub API of a bucket, with the endpoint, the key and the certificates of the S3 commands. */
import type { Retrying } from '../../../base/async/retry.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError, type ErrorCode, isCopysetError } from '../../../base/errors.ts';
import { openDispatcher } from '../../../base/net/dispatcher.ts';
import { systemRandom } from '../../../base/random.ts';
import { linesOf } from '../../../base/text/json-line.ts';
import { dayMs } from '../../../base/units.ts';
import { readText } from '../../../clients/hub/answers.ts';
import { headerOf } from '../../../clients/hub/failure.ts';
import { HubClient } from '../../../clients/hub/hub-client.ts';
import { limitOf, retryPatiently } from '../../../clients/hub/limits.ts';
import type { CommandContext } from '../../../clients/terminal/command.ts';
import type { WorkEvent } from '../../../contracts/hub/intake.ts';
import type { EndpointCall, endpointOptionNames } from '../../common/connect-s3.ts';
import { parseBucket } from '../../common/s3-location.ts';
import type { Call } from '../options/table.ts';
import { hubAccessOf } from './hub-access.ts';
import { noteWaits } from './note-waits.ts';

export type HubOptionName = 'repositoryBucket' | (typeof endpointOptionNames)[number];

type Extras = { readonly json?: object; readonly headers?: Readonly<Record<string, string>> };

/** The server says nothing while it fetches a large file or deletes many objects. */
const silenceMs = dayMs;
const connectTimeoutMs = 10_000;

const codes: Readonly<Record<number, ErrorCode>> = {
  400: 'request.invalid',
  401: 'access.denied',
  403: 'access.denied',
  404: 'not_found',
  409: 'conflict',
  413: 'request.too_large',
};

const retrying: Retrying = {
  policy: { maxAttempts: 6, firstPauseMs: 500, maxPauseMs: 8000 },
  clock: systemClock,
  random: systemRandom,
  isTransient: (error): error is CopysetError => isCopysetError(error, 'not_serving'),
  isOver: () => false,
};

export function connectHub(call: Call<HubOptionName>, context: CommandContext): Promise<HubConnection> {
  return connectHubOf(call.options.repositoryBucket, call, context);
}

export async function connectHubOf(name: string, call: EndpointCall, context: CommandContext) {
  const bucket = parseBucket(name);
  const { endpoint, token, tls, environment } = await hubAccessOf(call, context, bucket);
  const dispatcher = openDispatcher({ silenceMs: connectTimeoutMs, tls, environment });
  const onAttempt = noteWaits(context);
  const client = new HubClient({
    endpoint,
    token,
    dispatcher,
    silenceMs,
    onAttempt,
    clock: systemClock,
    random: systemRandom,
  });
  const { origin, pathname } = new URL(endpoint);
  const failed = (cause: Error): never => {
    if (isCopysetError(cause, 'request.invalid')) throw cause;
    throw new CopysetError('not_serving', `the request to ${origin} has failed: ${cause.message}`, { cause });
  };
  const open = async (method: string, path: string, { json, ...more }: Extras): Promise<AsyncIterable<Uint8Array>> => {
    const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json', ...more.headers };
    const request = { origin, path: pathname + path, method, headers, body: json ? JSON.stringify(json) : null };
    const response = await dispatcher
      .request({ ...request, headersTimeout: silenceMs, bodyTimeout: silenceMs })
      .catch(failed);
    if (response.statusCode < 300) return response.body;
    await response.body.dump();
    const message =
      headerOf(response.headers, 'x-error-message') || `${origin} answers with status ${response.statusCode}`;
    const details = limitOf(response.statusCode, response.headers);
    const error = new CopysetError(codes[response.statusCode] ?? 'not_serving', message, { details });
    onAttempt(error);
    throw error;
  };
  /** Sends one request to a path below the endpoint, and returns the text of the reply. It is not retried. */
  const send = async (method: string, path: string, extras: Extras = {}): Promise<string> =>
    await readText(await open(method, path, extras), endpoint).catch(failed);
  /** Like `send`, but repeats the request after a broken connection, and waits while the server asks for that. */
  const get = (path: string, extras?: Extras) => retryPatiently(() => send('GET', path, extras), retrying);
  const follow = async <Progress, Result>(
    input: AsyncIterable<Uint8Array>,
    onProgress: (progress: Progress) => void,
  ) => {
    const readEnd = async () => {
      for await (const line of linesOf(input)) {
        const event = JSON.parse(line) as WorkEvent<Progress, Result>;
        if (!('progress' in event)) return event;
        onProgress(event.progress);
      }
      throw new CopysetError('not_serving', 'the reply has ended early');
    };
    const end = await readEnd().catch((cause: Error): never => {
      const problem = `the request to ${origin} was interrupted: ${cause.message}`;
      throw new CopysetError('not_serving', problem, { cause, details: { hint: 'run the command again' } });
    });
    if ('result' in end) return end.result;
    // The store has answered, so the advice for one that is down would mislead.
    const code = codes[end.status] ?? ([429, 502].includes(end.status) ? 'hub.unreachable' : 'not_serving');
    const isRefusal = end.status in codes;
    throw new CopysetError(code, end.error, {
      details: isRefusal ? {} : { hint: 'fix that, and run the command again' },
    });
  };
  /** Posts a request whose reply reports its progress, and resolves once it is accepted. It is not retried. */
  const start = async <Progress, Result>(path: string, json: object, onProgress: (progress: Progress) => void) => ({
    result: follow<Progress, Result>(await open('POST', path, { json }), onProgress),
  });
  return { bucket, client, send, get, start, [Symbol.asyncDispose]: () => client.close() };
}

export type HubConnection = Awaited<ReturnType<typeof connectHubOf>>;
