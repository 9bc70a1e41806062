/** Answers one call of a peer: checks it, reads its message, and sends what the method yields. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Semaphore } from '../../../../base/async/semaphore.ts';
import { Steps } from '../../../../base/async/steps.ts';
import type { Clock } from '../../../../base/clock.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../../base/errors.ts';
import { type AuditEntry, type AuditLog, failureOf, runAudited } from '../../../../base/observe/audit.ts';
import type { Log } from '../../../../base/observe/log.ts';
import { writeAndWait } from '../../../../base/streams/write-and-wait.ts';
import { currentTeam, runForTeam, serverTeam } from '../../../../base/teams/current-team.ts';
import { KiB } from '../../../../base/units.ts';
import { maxMessageBytes, type Peer, type PeerMethod, type Upload } from '../../peers.ts';
import { complete, encodeError, fields, maxUnreadMs, protocolVersion, stallMs } from './protocol.ts';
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

/** Messages up to this size are limited only by the number of connections. */
const smallMessageBytes = 16 * KiB;
const maxPieceBytes = 256 * KiB;
/** An upload may pause for this many stall timeouts. That is longer than the S3 API waits for its clients. */
const uploadStalls = 4;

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
  /** The memory that the messages of this caller share. */
  readonly messageMemory: Semaphore;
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
    auditRefusal(answering.auditing, error, { caller, method: request.url?.slice(1), source });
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
 * time too, so each piece waits for a time slice of the caller's team.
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
  checkVersion(request, caller.peer);
  refuseIfUnfit(answering.whyUnfit?.());
  const name = request.method === 'POST' ? (request.url ?? '').slice(1, 100) : '';
  const method = findMethod(name, caller, answering.methods);
  await runForTeam(caller.team ?? serverTeam, () => runMethod(call, method, answering));
}

/** The code of the error makes the caller turn to another node. */
export function refuseIfUnfit(problem: string | undefined): void {
  if (problem !== undefined) throw new CopysetError('not_serving', `The node that was called is not ready: ${problem}`);
}

async function runMethod(call: Call, method: PeerMethod, answering: Answering): Promise<void> {
  const { request, patience, caller, source } = call;
  const { messageMemory, auditing } = answering;
  const { signal } = patience;
  const bytes = messageBytes(request, method);
  using held = new DisposableStack();
  if (bytes > smallMessageBytes) held.use(await messageMemory.acquire(bytes, { signal }));
  const { message, upload } = await readMessage(call, bytes);
  const answer = () => sendAnswer(call, answering, { method, message, upload });
  const input = auditing?.describeChange(method.name, caller.peer.name, message);
  if (auditing === undefined || input === undefined) return await answer();
  const entry = { who: nameOf(caller), action: `site:${method.name}`, input, source };
  await runAudited(auditing.log, { entry, signal }, answer);
}

/** Members refuse each other in the course of replication, for example about roles, so only others are audited. */
export function auditRefusal(
  auditing: Auditing | undefined,
  error: CopysetError,
  { caller, method, source }: { caller: Caller | undefined; method: string | undefined; source: string },
): void {
  const isOutsider = caller === undefined || caller.onlyMethods !== undefined;
  if (!isOutsider || !isCopysetError(error, 'site.refused', 'access.denied', 'request.invalid')) return;
  const who = caller && nameOf(caller);
  const entry = { who: who ?? 'anonymous', action: `site:${method}`, ...failureOf(error), source };
  auditing?.log.note({ ...entry, result: 'refused' }, who);
}

export function keyNoLongerAccepted(): CopysetError {
  return new CopysetError('site.refused', 'The site that was called no longer accepts the key of this site');
}

function nameOf(caller: Caller): string {
  const kind = caller.isEdge !== undefined ? 'edge' : isGuest(caller) ? 'guest' : 'site';
  return `${kind}:${caller.peer.name}`;
}

type Asked = Upload & { readonly method: PeerMethod; readonly message: Uint8Array };

async function sendAnswer(call: Call, answering: Answering, { method, message, upload }: Asked): Promise<void> {
  const { request, caller } = call;
  const { signal } = call.patience;
  const { clock } = answering;
  // An edge can make thousands of calls at once, so even their first steps are scheduled fairly.
  const steps = currentTeam() === serverTeam ? undefined : new Steps(clock);
  if (steps?.isPauseDue()) await steps.pause({ signal });
  for await (const piece of method.answer(caller.peer, message, {
    signal,
    upload,
    onTeam: answering.onTeam,
    address: request.socket.remoteAddress,
  })) {
    for (let at = 0; at < piece.byteLength; at += maxPieceBytes) {
      answering.checkCaller();
      await send(call, piece.subarray(at, at + maxPieceBytes));
    }
  }
}

function checkVersion({ headers }: IncomingMessage, { name }: Peer): void {
  const version = String(headers[fields.version] ?? 'none').slice(0, 20);
  if (version === String(protocolVersion)) return;
  const versions = `Site ${name} uses protocol version ${version}, but the site that it called uses ${protocolVersion}`;
  throw new CopysetError('site.refused', `${versions}. Upgrade the site that has the older release`);
}

/** Throws `site.refused` if there is no such method, or the caller may not call it. */
export function findMethod<Method>(name: string, caller: Caller, methods: ReadonlyMap<string, Method>): Method {
  if (caller.onlyMethods?.includes(name) === false)
    throw new CopysetError(
      'site.refused',
      'The calling site is not a member of the group; `copyset site ls` there says why',
    );
  const method = methods.get(name);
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
  for (let at = 0; at < bytes;) {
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
  try {
    await unlessStalled(writeAndWait(response, bytes), { ...patience, ms: maxUnreadMs });
  } catch (error) {
    response.destroy();
    throw error;
  }
}
