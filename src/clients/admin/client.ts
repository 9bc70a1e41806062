/** Calls the admin API of a running server, through its Unix socket or over the network. */
import type { Dispatcher } from 'undici';
import { abortedError, anySignal, type CallOptions } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError, fromWire, type WireError } from '../../base/errors.ts';
import { linesOf } from '../../base/text/json-line.ts';
import type { AdminService, Nothing } from '../../contracts/admin/contract.ts';
import { type OperationName, operationNames, operations } from '../../contracts/admin/operations.ts';
import { endpointHeader, type Line, pathPrefix } from '../../contracts/admin/wire.ts';
import type { RemoteAdmin } from './remote-admin.ts';
import { remoteTransport } from './remote-transport.ts';
import { socketTransport } from './socket-transport.ts';
import type { Transport } from './transport.ts';

/** The operations of the admin API. An input without required fields may be left out, as in `status()`. */
export type AdminClient = { readonly [Name in keyof AdminService]: WithOptionalInput<AdminService[Name]> };

type WithOptionalInput<Method> = Method extends (input: infer Input, options?: CallOptions) => infer Result
  ? Nothing extends Input
    ? (input?: Input, options?: CallOptions) => Result
    : Method
  : never;

/**
 * Connects to the server of a data directory, or to a server on the network. Calls reject with `not_serving` if no
 * server can be reached. With several URLs, and in a development site, each call goes to the first node that answers.
 * A call is never sent twice.
 */
export function connectAdmin(target: string | RemoteAdmin): AdminClient {
  const transport = typeof target === 'string' ? socketTransport(target) : remoteTransport(target);
  const calls = operationNames.map((name) => [
    name,
    (input: unknown = {}, options: CallOptions = {}) => {
      const call = { transport, name, input };
      return operations[name].reply === 'value' ? callForValue(call, options) : callForStream(call, options);
    },
  ]);
  return Object.fromEntries(calls) as AdminClient;
}

/**
 * Returns the S3 endpoint of the server of a data directory, and rejects like `status`. Only an edge or an earlier
 * release is asked for its whole status, which takes dozens of reads and waits for other nodes.
 */
export async function endpointOfStore(directory: string, options: CallOptions = {}): Promise<string> {
  const transport = socketTransport(directory);
  try {
    const { [endpointHeader]: endpoint } = await greet(transport, await findServer(transport, options), options);
    return typeof endpoint === 'string' ? endpoint : (await connectAdmin(directory).status({}, options)).endpoint;
  } catch (error) {
    throw translate(error, { name: 'status' }, options);
  }
}

type Body = Dispatcher.ResponseData['body'];

type Call = { readonly transport: Transport; readonly name: OperationName; readonly input: unknown };

async function callForValue(call: Call, options: CallOptions): Promise<unknown> {
  try {
    return await (await post(call, options)).json();
  } catch (error) {
    throw translate(error, call, options);
  }
}

async function* callForStream(call: Call, options: CallOptions): AsyncGenerator<unknown> {
  try {
    for await (const text of linesOf(await post(call, options))) {
      const line = JSON.parse(text) as Line;
      if ('end' in line) return;
      if ('error' in line) throw fromWire(line.error);
      yield line.value;
    }
    throw new CopysetError('closed', `the server stopped before ${call.name} was finished`);
  } catch (error) {
    throw translate(error, call, options);
  }
}

/** Returns the body of the response if its status is 200. Otherwise throws the error that the response contains. */
async function post({ transport, name, input }: Call, { signal }: CallOptions): Promise<Body> {
  const server = await findServer(transport, { signal });
  const body = JSON.stringify(input);
  const request = { method: 'POST', path: pathPrefix + name, body, signal };
  const { statusCode: status, headers, body: response } = await transport.send(server, request);
  if (!/^application\/(json|x-ndjson)/.test(String(headers['content-type']))) {
    response.destroy();
    throw notAdminApi(server, status);
  }
  if (status === 200) return response;
  const { error } = (await response.json()) as { readonly error?: Partial<WireError> };
  throw error?.details === undefined ? notAdminApi(server, status) : fromWire(error as WireError);
}

/** The answer came from a proxy or from another service, such as the S3 API. */
function notAdminApi(server: string, status: number): CopysetError {
  const details = { hint: "the URL must lead to the server's admin-listen, which is not the port of the S3 API" };
  const message = `${server} answered with status ${status}, but not as the admin API does`;
  return new CopysetError(status >= 500 ? 'closed' : 'request.invalid', message, { details });
}

/** A node gets this long to answer before the next one is asked, too. */
const headStartMs = 100;

/** Returns the server to call. A paused node accepts connections, so it must also answer. */
async function findServer(transport: Transport, call: CallOptions): Promise<string> {
  const servers = transport.servers();
  if (servers.length === 1) return servers[0] as string;
  const found = new AbortController();
  const signal = anySignal(call.signal, found.signal);
  const ask = async (server: string, at: number) => {
    await systemClock.sleep(at * headStartMs, { signal });
    await greet(transport, server, { signal });
    return server;
  };
  try {
    return await Promise.any(servers.map(ask));
  } catch (error) {
    throw (error as AggregateError).errors[0];
  } finally {
    found.abort();
  }
}

/** Asks whether the server answers at all, and returns the headers of its answer. */
async function greet(transport: Transport, server: string, { signal }: CallOptions) {
  const { headers, body } = await transport.send(server, { method: 'OPTIONS', path: '/', body: '', signal });
  body.destroy();
  return headers;
}

/** A connection that breaks in the middle of a reply can also leave JSON that cannot be parsed. */
function translate(error: unknown, { name }: Pick<Call, 'name'>, { signal }: CallOptions): unknown {
  if (signal?.aborted) return abortedError(signal);
  const { code = '', name: kind } = error as NodeJS.ErrnoException;
  const isCut = /^(ECONNRESET|EPIPE|ETIMEDOUT)$|^UND_ERR_/.test(code);
  if (!isCut && kind !== 'HTTPParserError' && kind !== 'SyntaxError') return error;
  return new CopysetError('closed', `the server closed the connection before ${name} was finished`, { cause: error });
}
