/** Answers one call of a peer: checks it, reads its message, and sends what the method yields. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Bandwidth } from '../../../../base/async/bandwidth.ts';
import { currentTeam, runForTeam, serverTeam } from '../../../../base/async/current-team.ts';
import { Semaphore } from '../../../../base/async/semaphore.ts';
import { Steps } from '../../../../base/async/steps.ts';
import type { Clock } from '../../../../base/clock.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../../base/errors.ts';
import { type AuditEntry, type AuditLog, failureOf, runAudited } from '../../../../base/observe/audit.ts';
import type { Log } from '../../../../base/observe/log.ts';
import { KiB, MiB } from '../../../../base/units.ts';
import { maxMessageBytes, type Peer, type PeerMethod, type Upload } from '../../peers.ts';
import { complete, encodeError, fields, limitMethod, protocolVersion, stallMs } from './protocol.ts';
import { type Patience, piecesOf, unlessStalled } from './stall.ts';

export type Caller = {
  readonly key: Uint8Array;
  readonly peer: Peer;
  /** The team for which all calls of an edge run. */
  readonly team?: string | undefined;
  /** If this list is given, the caller is not a member of the group and may call only these methods. */
  readonly onlyMethods?: readonly string[] | undefined;
  /** An edge has the limits of a member, and loses its running calls when it is removed. */
  readonly isEdge?: boolean | undefined;
  /** The number of machines that share the key, if the edge is a fleet. */
  readonly machines?: number | undefined;
};

/** A guest makes a few short calls, such as the one that uses up its invitation. */
export function isGuest({ onlyMethods, isEdge }: Caller): boolean {
  return onlyMethods !== undefined && isEdge !== true;
}

/** The most bulk answers to one peer. This is far below its limit of connections, so other calls always find room. */
const maxBulkAnswers = 512;
/** Messages up to this size are limited only by the number of connections. */
const smallMessageBytes = 16 * KiB;
const maxPieceBytes = 256 * KiB;
/** A caller may pause reading for this many stall timeouts. On a slow link, the socket's buffer alone takes minutes. */
const unreadStalls = 20;
/** An upload may pause for this many stall timeouts. That is longer than the S3 API waits for its clients. */
const uploadStalls = 4;

/** The resources that the calls of one peer share. */
export class PeerShare {
  readonly bandwidth: Bandwidth;
  readonly bulkAnswers = new Semaphore('bulk answers to one site', maxBulkAnswers, 0);
  readonly messageBytes = new Semaphore('memory for the messages of one site', 64 * MiB, 256);

  constructor(bandwidth: Bandwidth) {
    this.bandwidth = bandwidth;
  }
}

export type Auditing = {
  readonly log: AuditLog;
  /** Returns the arguments of a call that administers this site, and undefined for any other call. */
  readonly describeChange: (method: string, site: string, message: Uint8Array) => AuditEntry['input'];
};

export type Answering = {
  readonly clock: Clock;
  readonly log: Log;
  readonly auditing?: Auditing | undefined;
  readonly methods: ReadonlyMap<string, PeerMethod>;
  readonly share: PeerShare;
  /** Throws `site.refused` if the caller's key is no longer valid. */
  readonly checkCaller: () => Caller;
  readonly onTeam: (team: string) => void;
  readonly whyUnfit?: (() => string | undefined) | undefined;
};

/** Answers the call. It never rejects, but sends any error to the caller. */
export async function answerCall(request: IncomingMessage, response: ServerResponse, answering: Answering) {
  const gone = new AbortController();
  response.once('close', () => gone.abort(new CopysetError('request.aborted', 'The calling site has gone')));
  const patience = { clock: answering.clock, ms: stallMs, signal: gone.signal };
  response.writeHead(200, { 'transfer-encoding': 'chunked' }).flushHeaders();
  let outcome = complete;
  let caller: Caller | undefined;
  const source = request.socket.remoteAddress ?? 'unknown';
  try {
    caller = answering.checkCaller();
    await run({ request, response, patience, caller, source }, answering);
  } catch (thrown) {
    const error = toCopysetError(thrown);
    // Members refuse each other in the course of replication, for example when they disagree about roles.
    const isOutsider = caller === undefined || caller.onlyMethods !== undefined;
    if (isOutsider && isCopysetError(error, 'site.refused', 'access.denied', 'request.invalid')) {
      const who = caller && nameOf(caller);
      const entry = { who: who ?? 'anonymous', action: `site:${request.url?.slice(1)}`, ...failureOf(error), source };
      answering.auditing?.log.note({ ...entry, result: 'refused' }, who);
    }
    if (gone.signal.aborted) return;
    if (error.kind === 'bug') answering.log.error('Cannot answer another site', { method: request.url, error });
    outcome = encodeError(error);
  }
  response.addTrailers({ [fields.outcome]: outcome });
  response.end();
  dropRest(request, caller?.team ?? serverTeam, answering.clock);
}

/**
 * Drops the rest of a refused message. The connection counts as idle, so this cannot go on for long. Decrypting takes
 * time too, so each piece waits for a turn of the caller's team.
 */
function dropRest(request: IncomingMessage, team: string, clock: Clock): void {
  request.removeAllListeners('readable').resume();
  if (request.complete) return;
  // Node would drop a request at full speed if nothing has been read from it.
  request.read();
  request.on('data', () => {
    request.pause();
    void runForTeam(team, () => new Steps(clock).pause()).then(() => request.resume());
  });
}

type Call = {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly patience: Patience;
  readonly caller: Caller;
  readonly source: string;
};

async function run(call: Call, answering: Answering): Promise<void> {
  const { request, caller } = call;
  const { share } = answering;
  checkVersion(request, caller.peer);
  const problem = answering.whyUnfit?.();
  // This code makes the caller turn to another node.
  if (problem !== undefined) throw new CopysetError('not_serving', `The node that was called is not ready: ${problem}`);
  const limit = Number(request.headers[fields.limit]);
  if (caller.onlyMethods === undefined) share.bandwidth.requested = limit > 0 ? limit : undefined;
  if (request.url === `/${limitMethod}`) return;
  const method = findMethod(request, caller, answering.methods);
  // Writes and failovers wait for the other calls of a site, so those must not queue behind its blocks.
  const { team = method.isBulk === true ? `site:${caller.peer.name}` : serverTeam } = caller;
  await runForTeam(team, () => runMethod(call, method, answering));
}

async function runMethod(call: Call, method: PeerMethod, answering: Answering): Promise<void> {
  const { request, patience, caller, source } = call;
  const { share, auditing } = answering;
  const { signal } = patience;
  const bytes = messageBytes(request, method);
  using held = new DisposableStack();
  // The methods for edges have their own limits, at which calls wait.
  if (method.isBulk === true && caller.isEdge !== true) held.use(await share.bulkAnswers.acquire(1, { signal }));
  if (bytes > smallMessageBytes) held.use(await share.messageBytes.acquire(bytes, { signal }));
  const { message, upload } = await readMessage(call, bytes);
  const answer = () => sendAnswer(call, answering, { method, message, upload });
  const input = auditing?.describeChange(method.name, caller.peer.name, message);
  if (auditing === undefined || input === undefined) return await answer();
  const entry = { who: nameOf(caller), action: `site:${method.name}`, input, source };
  await runAudited(auditing.log, { entry, signal }, answer);
}

function nameOf(caller: Caller): string {
  const kind = caller.isEdge !== undefined ? 'edge' : isGuest(caller) ? 'guest' : 'site';
  return `${kind}:${caller.peer.name}`;
}

type Asked = Upload & { readonly method: PeerMethod; readonly message: Uint8Array };

async function sendAnswer(call: Call, answering: Answering, { method, message, upload }: Asked): Promise<void> {
  const { request, caller } = call;
  const { signal } = call.patience;
  const { share, clock } = answering;
  // An edge can make thousands of calls at once, so even their first steps take turns.
  const steps = currentTeam() === serverTeam ? undefined : new Steps(clock);
  if (steps?.isPauseDue()) await steps.pause({ signal });
  for await (const piece of method.answer(caller.peer, message, {
    signal,
    upload,
    onTeam: answering.onTeam,
    address: request.socket.remoteAddress,
    limitBytesPerSecond: share.bandwidth.limit,
  })) {
    for (let rest = piece; rest.byteLength > 0; ) {
      const wanted = Math.min(rest.byteLength, maxPieceBytes);
      const allowed = method.isBulk === true ? await share.bandwidth.take(wanted, { signal }) : wanted;
      if (method.isBulk === true && steps?.isPauseDue()) await steps.pause({ signal });
      answering.checkCaller();
      await send(call, rest.subarray(0, allowed));
      rest = rest.subarray(allowed);
    }
  }
}

function checkVersion({ headers }: IncomingMessage, { name }: Peer): void {
  const version = String(headers[fields.version] ?? 'none').slice(0, 20);
  if (version === String(protocolVersion)) return;
  const versions = `Site ${name} uses protocol version ${version}, but the site that it called uses ${protocolVersion}`;
  throw new CopysetError('site.refused', `${versions}. Upgrade the site that has the older release`);
}

function findMethod({ method: verb, url = '' }: IncomingMessage, caller: Caller, methods: Answering['methods']) {
  const name = url.slice(1, 100);
  if (caller.onlyMethods?.includes(name) === false)
    throw new CopysetError(
      'site.refused',
      'The calling site is not a member of the group; `copyset site ls` there says why',
    );
  const method = verb === 'POST' ? methods.get(name) : undefined;
  if (method !== undefined) return method;
  throw new CopysetError('site.refused', `The site that was called does not know the call "${name}". Upgrade it`);
}

function messageBytes({ headers }: IncomingMessage, { maxRequestBytes = maxMessageBytes }: PeerMethod): number {
  const bytes = Number(headers[fields.messageBytes] ?? headers['content-length']);
  if (Number.isInteger(bytes) && bytes >= 0 && bytes <= maxRequestBytes) return bytes;
  throw new CopysetError('request.too_large', `A message must declare a length of at most ${maxRequestBytes} bytes`);
}

async function readMessage({ request, patience }: Call, bytes: number) {
  const pieces: AsyncIterator<Uint8Array> = request[Symbol.asyncIterator]();
  const message = new Uint8Array(bytes);
  let rest: Uint8Array = new Uint8Array(0);
  for (let at = 0; at < bytes; ) {
    const next = await unlessStalled(pieces.next(), patience).catch(cutOff);
    if (next.done === true) throw new CopysetError('request.invalid', 'A message is shorter than its declared length');
    message.set(next.value.subarray(0, bytes - at), at);
    rest = next.value.subarray(bytes - at);
    at += next.value.byteLength;
  }
  const upload = async function* () {
    if (rest.byteLength > 0) yield rest;
    try {
      yield* piecesOf({ [Symbol.asyncIterator]: () => pieces }, { ...patience, ms: uploadStalls * patience.ms });
    } catch (error) {
      cutOff(error);
    }
  };
  return { message, upload: upload() };
}

function cutOff(cause: unknown): never {
  throw isCopysetError(cause) ? cause : new CopysetError('request.aborted', 'The calling site has gone', { cause });
}

/** Resolves when the bytes have been copied, so that a method may reuse the memory that it has yielded. */
async function send({ response, patience }: Call, bytes: Uint8Array): Promise<void> {
  const written = new Promise<void>((resolve) => response.write(bytes, () => resolve()));
  try {
    await unlessStalled(written, { ...patience, ms: unreadStalls * patience.ms });
  } catch (error) {
    response.destroy();
    throw error;
  }
}
