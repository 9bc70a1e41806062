/** Calls the admin API of a running server. */
import { existsSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { abortedError, anySignal, type CallOptions } from '../base/async/abort.ts';
import { systemClock } from '../base/clock.ts';
import { CopysetError, fromWire, type WireError } from '../base/errors.ts';
import { http } from '../base/node-http.ts';
import type { AdminService, Nothing } from './contract.ts';
import { countDevNodes, devNodeDirectory, devNodeNames, firstDevSiteOr } from './dev-site.ts';
import { type OperationName, operations } from './operations.ts';
import { socketAddress } from './socket-address.ts';
import { type Line, pathPrefix, socketName } from './wire.ts';

/** The operations of the admin API. An input without required fields may be left out, as in `status()`. */
export type AdminClient = { readonly [Name in keyof AdminService]: WithOptionalInput<AdminService[Name]> };

type WithOptionalInput<Method> = Method extends (input: infer Input, options?: CallOptions) => infer Result
  ? Nothing extends Input
    ? (input?: Input, options?: CallOptions) => Result
    : Method
  : never;

/**
 * Connects to the server of this data directory. Calls reject with `not_serving` if no server is running. In a
 * development site, each call goes to the first node that answers.
 */
export function connectAdmin(directory: string): AdminClient {
  const calls = Object.entries(operations).map(([name, { reply }]) => [
    name,
    (input: unknown = {}, options: CallOptions = {}) => {
      const call = { directory, name: name as OperationName, input };
      return reply === 'value' ? callForValue(call, options) : callForStream(call, options);
    },
  ]);
  return Object.fromEntries(calls) as AdminClient;
}

type Call = { readonly directory: string; readonly name: OperationName; readonly input: unknown };

async function callForValue(call: Call, options: CallOptions): Promise<unknown> {
  try {
    return await readJson(await post(call, options));
  } catch (error) {
    throw translate(error, call, options);
  }
}

async function* callForStream(call: Call, options: CallOptions): AsyncGenerator<unknown> {
  let response: IncomingMessage | undefined;
  try {
    response = await post(call, options);
    for await (const text of createInterface({ input: response })) {
      const line = JSON.parse(text) as Line;
      if ('end' in line) return;
      if ('error' in line) throw fromWire(line.error);
      yield line.value;
    }
    throw new CopysetError('closed', `the server stopped before ${call.name} was finished`);
  } catch (error) {
    throw translate(error, call, options);
  } finally {
    response?.destroy();
  }
}

/** Returns the response if its status is 200. Otherwise throws the error that the response contains. */
async function post({ directory, name, input }: Call, { signal }: CallOptions): Promise<IncomingMessage> {
  const server = await findServer(directory, { signal });
  const response = await send(server, { method: 'POST', path: pathPrefix + name, body: JSON.stringify(input), signal });
  if (response.statusCode === 200) return response;
  throw fromWire(((await readJson(response)) as { error: WireError }).error);
}

/** A node of a development site gets this long to answer before the next one is asked, too. */
const headStartMs = 100;

/** Returns the data directory of the server to call. A paused node accepts connections, so it must also answer. */
async function findServer(directory: string, call: CallOptions): Promise<string> {
  const nodes = devNodeNames(countDevNodes(directory)).map((name) => devNodeDirectory(directory, name));
  if (nodes.length === 0) return firstDevSiteOr(directory);
  const found = new AbortController();
  const signal = anySignal(call.signal, found.signal);
  const ask = async (node: string, at: number) => {
    await systemClock.sleep(at * headStartMs, { signal });
    (await send(node, { method: 'OPTIONS', path: '*', body: '', signal })).destroy();
    return node;
  };
  try {
    return await Promise.any(nodes.map(ask));
  } catch (error) {
    throw (error as AggregateError).errors[0];
  } finally {
    found.abort();
  }
}

type Request = CallOptions & { readonly method: string; readonly path: string; readonly body: string };

async function send(directory: string, { method, path, body, signal }: Request): Promise<IncomingMessage> {
  const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
  const headers = { 'content-type': 'application/json', 'content-length': Buffer.byteLength(body) };
  const address = socketAddress(join(directory, socketName));
  try {
    http
      .request({ socketPath: address.path, path, method, headers, agent: false, ...(signal && { signal }) }, resolve)
      .on('error', reject)
      .end(body);
    return await promise;
  } finally {
    address.release();
  }
}

async function readJson(response: IncomingMessage): Promise<unknown> {
  const chunks: Buffer[] = [];
  for await (const chunk of response as AsyncIterable<Buffer>) chunks.push(chunk);
  return JSON.parse(Buffer.concat(chunks).toString('utf8'));
}

/**
 * Translates socket errors into helpful ones. A missing socket or a refused connection means that no server is running.
 */
function translate(error: unknown, { directory, name }: Call, { signal }: CallOptions): unknown {
  if (signal?.aborted) return abortedError(signal);
  const { code } = error as NodeJS.ErrnoException;
  if (code === 'ENOENT' || code === 'ECONNREFUSED') {
    const store = firstDevSiteOr(directory);
    const details = { directory, isStore: existsSync(join(store, 'store.json')) || countDevNodes(directory) > 0 };
    return new CopysetError('not_serving', `no server is running for ${store}`, { cause: error, details });
  }
  if (code === 'EACCES') {
    const message = `this user may not use the store in ${directory}; run the command with sudo, or as its owner`;
    return new CopysetError('request.invalid', message, { cause: error });
  }
  if (code === 'ECONNRESET') {
    return new CopysetError('closed', `the server closed the connection before ${name} was finished`, { cause: error });
  }
  return error;
}
