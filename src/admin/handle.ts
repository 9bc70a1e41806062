/** Handles HTTP requests to the admin API. */
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { CopysetError, toWire } from '../base/errors.ts';
import type { AuditLog } from '../observe/audit.ts';
import type { Log } from '../observe/log.ts';
import { CallAudit } from './audit.ts';
import type { AdminService } from './contract.ts';
import type { Handler } from './listener.ts';
import { type FieldType, type Operation, type OperationName, operations } from './operations.ts';
import { type Line, pathPrefix, statusOf } from './wire.ts';

const maxInputBytes = 64 * 1024;

export type HandlerOptions = { readonly service: AdminService; readonly log: Log; readonly audit: AuditLog };

/** Returns a handler that serves only the operations for which `allows` returns true. */
export function handlerOf(
  { service, log, audit: auditLog }: HandlerOptions,
  allows: (name: OperationName) => boolean,
): Handler {
  return async (request, response) => {
    // Clients ask with this method whether the server answers at all.
    if (request.method === 'OPTIONS') return respond(response, 200, {});
    const audit = new CallAudit(auditLog, request);
    try {
      const name = operationOf(request);
      if (!allows(name)) throw new CopysetError('access.denied', `${name} is only available on the Unix socket`);
      const input = readInput(name, request.method === 'GET' ? '' : await readBody(request));
      audit.input = input;
      await answer(service, { name, input, audit }, response);
    } catch (error) {
      audit.failed(error);
      log.warn('Admin request failed.', { url: request.url, error });
      respond(response, statusOf(error), { error: toWire(error) });
    }
  };
}

function operationOf({ method, url = '' }: IncomingMessage): OperationName {
  const name = url.startsWith(pathPrefix) ? url.slice(pathPrefix.length) : '';
  if (!isOperation(name)) throw new CopysetError('not_found', `unknown path ${url}`);
  if (method === 'POST' || (method === 'GET' && name === 'status')) return name;
  throw new CopysetError('request.invalid', `${name} needs the method POST`);
}

async function readBody(request: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    bytes += chunk.byteLength;
    if (bytes > maxInputBytes) throw new CopysetError('request.too_large', `the input exceeds ${maxInputBytes} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString('utf8');
}

type Call = {
  readonly name: OperationName;
  readonly input: Readonly<Record<string, unknown>>;
  readonly audit: CallAudit;
};

/** Runs an operation and sends its reply. The operation's signal aborts when the caller disconnects. */
async function answer(service: AdminService, { name, input, audit }: Call, response: ServerResponse): Promise<void> {
  const hungUp = new AbortController();
  response.once('close', () => hungUp.abort());
  const { signal } = hungUp;
  if (operations[name].reply === 'value') {
    const reply = await service[name as 'status'](input, { signal });
    audit.succeeded(reply);
    respond(response, 200, reply);
  } else {
    await stream(service[name as 'scrub'](input, { signal }), response, { signal, audit });
  }
}

async function stream(
  values: AsyncIterable<unknown>,
  response: ServerResponse,
  { signal, audit }: { readonly signal: AbortSignal; readonly audit: CallAudit },
): Promise<void> {
  response.writeHead(200, { 'content-type': 'application/x-ndjson' });
  const send = async (line: Line) => {
    if (!response.write(`${JSON.stringify(line)}\n`)) await once(response, 'drain', { signal });
  };
  try {
    for await (const value of values) {
      audit.progressed(value);
      await send({ value });
    }
    await send({ end: true });
  } catch (error) {
    if (!signal.aborted) {
      audit.failed(error);
      await send({ error: toWire(error) });
    }
  }
  response.end();
}

/** Does nothing if the caller has disconnected or already has a response. */
function respond(response: ServerResponse, status: number, body: unknown): void {
  if (response.headersSent || response.destroyed) return;
  response.writeHead(status, { 'content-type': 'application/json' }).end(`${JSON.stringify(body)}\n`);
}

function isOperation(name: string): name is OperationName {
  return Object.hasOwn(operations, name);
}

/** Parses the input. All required fields must be present and have the right types; unknown fields are rejected. */
function readInput(name: OperationName, text: string): Readonly<Record<string, unknown>> {
  const { input: fields }: Operation = operations[name];
  const given = parseObject(name, text);
  for (const field of Object.keys(given)) {
    if (!Object.hasOwn(fields, field)) throw invalid(name, `unknown field "${field}"`);
  }
  for (const [field, type] of Object.entries(fields)) {
    const expected = type.replace('strings', 'list of strings').replace('?', ' or missing');
    if (!fits(given[field], type)) throw invalid(name, `${field} must be a ${expected}`);
  }
  return given;
}

function parseObject(name: OperationName, text: string): Readonly<Record<string, unknown>> {
  try {
    const value: unknown = JSON.parse(text === '' ? '{}' : text);
    if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value as Record<string, unknown>;
  } catch (cause) {
    throw new CopysetError('request.invalid', `${name}: the input is not valid JSON`, { cause });
  }
  throw invalid(name, 'the input must be an object');
}

function fits(value: unknown, type: FieldType): boolean {
  if (value === undefined) return type.endsWith('?');
  if (type === 'strings?') return Array.isArray(value) && value.every((each) => typeof each === 'string');
  return typeof value === type.replace('?', '');
}

function invalid(name: OperationName, problem: string): CopysetError {
  return new CopysetError('request.invalid', `${name}: ${problem}`);
}
