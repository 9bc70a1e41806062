/**
 * Handles HTTP requests to the admin API. A call is authenticated before its body is read. Its input is then validated
 * and authorized, in this order, because the input names the resource.
 */

import { hash } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { getRequestListener, type HttpBindings } from '@hono/node-server';
import { RESPONSE_ALREADY_SENT } from '@hono/node-server/utils/response';
import { Hono } from 'hono';
import { CopysetError, isCopysetError, toWire } from '../../../base/errors.ts';
import type { Handler } from '../../../base/net/http-listener.ts';
import { type AuditEntry, type AuditLog, type AuditQueue, failureOf } from '../../../base/observe/audit.ts';
import type { Log } from '../../../base/observe/log.ts';
import { currentTeam } from '../../../base/teams/current-team.ts';
import type { TeamPlaces } from '../../../base/teams/team-places.ts';
import { jsonLine } from '../../../base/text/json-line.ts';
import { seeChangelog } from '../../../base/text/spelling.ts';
import { withoutPasswords } from '../../../base/text/without-passwords.ts';
import type { CallerOptions } from '../../../contracts/admin/bucket-rights.ts';
import type { Caller, Gate } from '../../../contracts/admin/caller.ts';
import type { AdminService, JobProgress } from '../../../contracts/admin/contract.ts';
import { parseInput } from '../../../contracts/admin/input.ts';
import { type OperationName, operationNames, operations } from '../../../contracts/admin/operations.ts';
import { type Line, maxInputBytes, openApiPath, pathPrefix, statusOf } from '../../../contracts/admin/wire.ts';

const commonHeaders = { 'cache-control': 'no-store', 'x-content-type-options': 'nosniff' };

export type HandlerOptions = {
  readonly service: AdminService;
  readonly log: Log;
  readonly audit: AuditLog;
  /** Counts a call when it has ended. */
  readonly count?: (name: OperationName, result: 'ok' | 'denied' | 'failed') => void;
};

export function handlerOf(server: Server): Handler {
  const app = new Hono<{ Bindings: HttpBindings }>();
  for (const name of operationNames) {
    app.post(pathPrefix + name, ({ env }) => serve(server, name, env));
    app.all(pathPrefix + name, () => refusal(new CopysetError('request.invalid', `${name} needs the method POST`)));
  }
  app.get(openApiPath, async () => json(200, (await import('./openapi.ts')).openApiDocument()));
  app.notFound(({ req }) =>
    refusal(
      new CopysetError('not_found', `this server has no operation ${req.path}; see ${openApiPath}. ${seeChangelog}`),
    ),
  );
  app.onError(refusal);
  // A program that embeds a store must keep its own Request and Response classes.
  return getRequestListener(app.fetch, { overrideGlobalObjects: false });
}

export type Server = HandlerOptions & {
  readonly gate: Gate;
  /** The running calls of each team. */
  readonly running: TeamPlaces;
};

/** Runs an operation and sends its reply. The operation's signal aborts when the caller disconnects. */
async function serve(server: Server, name: OperationName, { incoming, outgoing }: HttpBindings): Promise<Response> {
  const { service, log } = server;
  const caller = server.gate(incoming);
  const audit = new CallAudit(server.audit, name, caller);
  const hungUp = new AbortController();
  outgoing.once('close', () => hungUp.abort());
  const { signal } = hungUp;
  try {
    const { authorize, show, rightsIn } = await caller.authenticate({ signal });
    audit.team = caller.source === 'socket' ? caller.who : currentTeam();
    using _ = server.running.take(currentTeam());
    const body = await readBody(incoming);
    audit.input = parseInput(name, body);
    const input = await authorize({ name, input: audit.input, bodySha256: hash('sha256', body) }, { signal });
    audit.input = input;
    await audit.begin(signal);
    const visible = async (item: unknown) => (show === undefined ? item : show(name, item, { signal }));
    const options: CallerOptions = { signal, rightsIn };
    if (operations[name].reply === 'stream') {
      const isWhole = await stream(service[name as 'scrub'](input, options), outgoing, { signal, audit, visible });
      server.count?.(name, isWhole ? 'ok' : 'failed');
      return RESPONSE_ALREADY_SENT;
    }
    const reply = await service[name as 'status'](input, options);
    audit.succeeded(reply);
    server.count?.(name, 'ok');
    return json(200, await visible(reply));
  } catch (error) {
    audit.failed(error);
    const isDenied = isCopysetError(error, 'access.denied');
    server.count?.(name, isDenied ? 'denied' : 'failed');
    if (!isDenied) log.warn('Admin request failed.', { operation: name, error });
    return refusal(error);
  }
}

/** The signature covers the exact bytes, so the body is not left to a parser. */
export async function readBody(request: IncomingMessage, maxBytes = maxInputBytes): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    bytes += chunk.byteLength;
    if (bytes > maxBytes) throw new CopysetError('request.too_large', `the input exceeds ${maxBytes} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

type Streaming = {
  readonly signal: AbortSignal;
  readonly audit: CallAudit;
  readonly visible: (item: unknown) => Promise<unknown>;
};

/**
 * Returns false if the stream has ended with an error. A caller that stops listening is no error. An error before the
 * first value is thrown, so that it gets its own status.
 */
async function stream(
  values: AsyncIterable<unknown>,
  response: ServerResponse,
  { signal, audit, visible }: Streaming,
): Promise<boolean> {
  // The last header keeps nginx from holding back the progress of a job.
  const headers = { ...commonHeaders, 'content-type': 'application/x-ndjson', 'x-accel-buffering': 'no' };
  const write = (line: Line) => {
    if (!response.headersSent) response.writeHead(200, headers);
    return response.write(`${jsonLine(line)}\n`);
  };
  try {
    for await (const item of values) {
      audit.progressed(item);
      const value = await visible(item);
      if (value !== undefined && !write({ value })) await once(response, 'drain', { signal });
    }
    write({ end: true });
    response.end();
    return true;
  } catch (error) {
    if (signal.aborted) {
      audit.callerLeft();
      return true;
    }
    if (!response.headersSent) throw error;
    audit.failed(error);
    write({ error: toWire(error) });
    response.end();
    return false;
  }
}

function refusal(error: unknown): Response {
  return json(statusOf(error), { error: toWire(error) });
}

function json(status: number, body: unknown): Response {
  const headers = { ...commonHeaders, 'content-type': 'application/json' };
  return new Response(`${JSON.stringify(body)}\n`, { status, headers });
}

const jobResults = { running: 'started', done: 'ok', failed: 'failed' } as const;

/**
 * The audit entries of one call. A job gets one entry when it starts, and another when it ends if the caller is still
 * waiting. Only calls that change something or are refused are recorded.
 */
class CallAudit {
  input: Readonly<Record<string, unknown>> = {};
  /** Set when the caller is verified. */
  team: string | undefined;
  /** Set when a change may begin. */
  #queue: AuditQueue | undefined;
  readonly #log: AuditLog;
  readonly #name: OperationName;
  readonly #changes: boolean;
  readonly #caller: Caller;
  #lastResult: AuditEntry['result'] | undefined;

  constructor(log: AuditLog, name: OperationName, caller: Caller) {
    this.#log = log;
    this.#name = name;
    this.#changes = operations[name].changes;
    this.#caller = caller;
  }

  async begin(signal: AbortSignal): Promise<void> {
    if (!this.#changes) return;
    const queue = `admin ${this.team}` as const;
    await this.#log.awaitCapacity(queue, { signal });
    this.#queue = queue;
  }

  /** A job goes on without its caller, who may leave before its first progress. */
  callerLeft(): void {
    if (this.#changes && this.#lastResult === undefined) this.#write({ result: 'started' });
  }

  succeeded(reply: unknown): void {
    const created = this.#name === 'createKey' ? (reply as { accessKeyId: string }).accessKeyId : undefined;
    if (this.#changes) this.#write({ result: 'ok', created });
  }

  /** Records one line of a streamed reply. If the operation changes something, each line is the progress of a job. */
  progressed(value: unknown): void {
    if (!this.#changes) return;
    const { state, error } = value as JobProgress;
    this.#write({ result: jobResults[state], reason: error && withoutPasswords(error) });
  }

  failed(thrown: unknown): void {
    if (!this.#changes && !isCopysetError(thrown, 'access.denied')) return;
    this.#write(failureOf(thrown));
  }

  #write(outcome: Pick<AuditEntry, 'result' | 'created' | 'code' | 'reason'>): void {
    if (outcome.result === this.#lastResult) return;
    this.#lastResult = outcome.result;
    const shown = Object.entries(this.input).filter(([name]) => !/secret|password|token|invitation/i.test(name));
    const entry = {
      who: this.#caller.who,
      action: `admin:${this.#name}`,
      input: Object.fromEntries(
        // A policy has no passwords, and its author could hide statements between `://` and `@`.
        shown.map(([name, value]) => [
          name,
          typeof value === 'string' && name !== 'policy' ? withoutPasswords(value) : value,
        ]),
      ),
      ...outcome,
      source: this.#caller.source,
    };
    if (this.#queue === undefined) this.#log.note(entry, this.team);
    else this.#log.change(this.#queue, entry);
  }
}
