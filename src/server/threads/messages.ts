/**
 * The protocol between the data threads and the main thread. The store runs only in the main thread, so the data
 * threads (the clients) call it and the other services (services.ts) through messages.
 *
 * 1. The client sends `call` with a new id. It can abort the call with `cancel`.
 * 2. To check a condition on the source of a copy, the main thread sends `ask`, and the client sends `answer`. It
 *    answers `announce` in the same way. For `takeUploadPermit`, that message has a number, and the answer releases it.
 * 3. The main thread replies with `done` or `failed`.
 *
 * The body of an object or part stays in the client's thread, which fills its blocks (fills.ts). A download borrows
 * pieces (lent-pieces.ts). Only a forwarded request and its reply are streamed as copies (forwarded-bodies.ts).
 */
import { afterIteration } from '../../base/clock.ts';
import { CopysetError, type ErrorCode, type ErrorDetails, toCopysetError } from '../../base/errors.ts';
import type { BlockSpace, Filled, FillRule } from '../../store/object/fill/contract.ts';
import type { Announcement, HashClaim, ObjectInfo, ObjectReader } from '../../store/object/store.ts';
import type { Description, Outcome, PieceOptions } from '../../store/replica/piece.ts';
import type { Services } from '../services.ts';

/** A data thread has every service. Its settings tell it which ones the main thread has. */
export type Contracts = { readonly [Name in keyof Services]-?: Required<NonNullable<Services[Name]>> };

/** A method of one of the services. No two services have a method of the same name. */
export type Verb = { [Name in keyof Contracts]: keyof Contracts[Name] }[keyof Contracts];

/**
 * The result of `get`. The data of a small object is included. That of a larger object is borrowed under the
 * id of the call.
 */
export type ReaderHead = Pick<ObjectReader, 'info' | 'range'> & {
  readonly whole?: readonly Uint8Array[];
  /** The error that ended the read of a small object. */
  readonly broken?: SerializedError;
};

export type CallMessage = {
  readonly kind: 'call';
  readonly id: number;
  readonly verb: Verb;
  /** The team for which the caller works. */
  readonly team: string;
  /** The arguments, except for the options, the body and the condition. The last two cannot be sent in a message. */
  readonly args: readonly unknown[];
  /** The options of the call, without the abort signal. */
  readonly options: object;
  /** The size of the body of an object or part, if it is known. */
  readonly declaredBytes?: number | undefined;
  /** Whether the client checks a condition on the source of a copy. */
  readonly asks?: boolean | undefined;
  /** Whether the options have `announce`. */
  readonly announces?: boolean | undefined;
};

/** forwarded-bodies.ts describes these messages. */
export type StreamMessage =
  | { readonly kind: 'draw'; readonly id: number; readonly credit: number }
  | { readonly kind: 'stop'; readonly id: number }
  | { readonly kind: 'buffer'; readonly id: number; readonly bytes: Uint8Array }
  | { readonly kind: 'end'; readonly id: number }
  | { readonly kind: 'broken'; readonly id: number; readonly error: SerializedError };

/** lent-pieces.ts describes these messages. */
export type BorrowerMessage =
  | { readonly kind: 'borrow'; readonly id: number; readonly options: PieceOptions }
  | { readonly kind: 'return'; readonly id: number; readonly outcome: Outcome | undefined }
  | { readonly kind: 'leave'; readonly id: number };

export type LenderMessage =
  | { readonly kind: 'lent'; readonly id: number; readonly description: Description }
  | { readonly kind: 'recall'; readonly id: number }
  | { readonly kind: 'exhausted'; readonly id: number; readonly error?: SerializedError };

/** fills.ts describes these messages. Only the first `fill` of a body has the rule. */
export type FillOrder =
  | { readonly kind: 'fill'; readonly id: number; readonly space: BlockSpace; readonly rule: FillRule | undefined }
  | { readonly kind: 'shorten'; readonly id: number };

export type FillReport =
  | { readonly kind: 'slow'; readonly id: number }
  | { readonly kind: 'shortened'; readonly id: number; readonly bytes: number }
  | { readonly kind: 'filled'; readonly id: number; readonly filled: Filled }
  | { readonly kind: 'unfilled'; readonly id: number; readonly error: SerializedError };

export type ClientMessage =
  | FillReport
  | CallMessage
  | { readonly kind: 'cancel'; readonly id: number; readonly error: SerializedError }
  | BorrowerMessage
  | { readonly kind: 'answer'; readonly id: number; readonly refusal: SerializedError | undefined }
  | StreamMessage;

export type ServerMessage =
  | FillOrder
  | { readonly kind: 'done'; readonly id: number; readonly value: unknown }
  | { readonly kind: 'failed'; readonly id: number; readonly error: SerializedError }
  | { readonly kind: 'ask'; readonly id: number; readonly source: ObjectInfo }
  /** The other site has found the team of a forwarded request. */
  | { readonly kind: 'team'; readonly id: number; readonly team: string }
  /** The client borrows the pieces of an upload, compares them with the claim, and sends `answer`. */
  | { readonly kind: 'hash'; readonly id: number; readonly claim: HashClaim; readonly team: string }
  | { readonly kind: 'announce'; readonly id: number; readonly object: Announcement }
  | LenderMessage
  | StreamMessage;

/** Only the store's thread sets `toStandby`. The other options have their own messages. */
type LocalOption = 'signal' | 'announce' | 'toStandby' | 'onTeam' | 'checkHash';

/** The number of arguments and the names of all options. The last parameter of each method is its options. */
type Signature<Method> = Method extends (...parameters: infer Given) => unknown
  ? Required<Given> extends [...infer Args, infer Options]
    ? { readonly args: Args['length']; readonly options: Readonly<Record<Exclude<keyof Options, LocalOption>, true>> }
    : never
  : never;

type Signatures<Contract> = { readonly [Name in keyof Contract]: Signature<NonNullable<Contract[Name]>> };

const storeVerbs: Signatures<Contracts['store']> = {
  createBucket: {
    args: 1,
    options: { set: true, classId: true, lifecycle: true, tags: true, acl: true, ownership: true, hasObjectLock: true },
  },
  changeBucket: { args: 2, options: { origin: true, testsWebhooks: true } },
  deleteBucket: { args: 1, options: {} },
  headBucket: { args: 1, options: { withRules: true, awaitsHome: true, hasFailed: true, isForStranger: true } },
  freeQuota: { args: 1, options: {} },
  formatLevel: { args: 0, options: {} },
  listBuckets: { args: 0, options: { page: true, requester: true } },
  put: {
    args: 3,
    options: { origin: true, requester: true, condition: true, md5Etag: true, addsChecksum: true, isInternal: true },
  },
  get: {
    args: 2,
    options: {
      requester: true,
      versionId: true,
      acls: true,
      expectedTags: true,
      range: true,
      part: true,
      customerKey: true,
    },
  },
  head: { args: 2, options: { versionId: true, acls: true, expectedTags: true, customerKey: true } },
  delete: {
    args: 2,
    options: {
      origin: true,
      versionId: true,
      acls: true,
      expectedTags: true,
      condition: true,
      bypassesGovernance: true,
    },
  },
  copy: {
    args: 2,
    options: {
      requester: true,
      headers: true,
      websiteRedirect: true,
      tags: true,
      acl: true,
      lock: true,
      condition: true,
      checksumKind: true,
      encryption: true,
      isCold: true,
      origin: true,
    },
  },
  changeObject: {
    args: 3,
    options: { origin: true, versionId: true, acls: true, expectedTags: true, bypassesGovernance: true },
  },
  list: { args: 2, options: { requester: true } },
  listVersions: { args: 2, options: { requester: true } },
  createUpload: {
    args: 2,
    options: {
      headers: true,
      tags: true,
      acl: true,
      lock: true,
      checksum: true,
      fence: true,
      encryption: true,
      isCold: true,
      isInternal: true,
    },
  },
  putPart: {
    args: 3,
    options: {
      requester: true,
      md5Etag: true,
      addsChecksum: true,
      customerKey: true,
      isInternal: true,
      isScratch: true,
      place: true,
    },
  },
  copyPart: { args: 2, options: { requester: true, range: true, customerKey: true } },
  completeUpload: { args: 2, options: { requester: true, origin: true, condition: true, isInternal: true } },
  abortUpload: { args: 1, options: {} },
  listParts: { args: 2, options: { limit: true, orFinished: true, requester: true } },
  listUploads: { args: 2, options: { requester: true } },
  acquireLock: { args: 1, options: { accessKey: true } },
  renewLock: { args: 1, options: {} },
  releaseLock: { args: 1, options: {} },
  listLocks: { args: 2, options: { requester: true } },
};

/** The verbs of each service. The compiler compares them with its contract. */
export const verbsOf: { readonly [Name in keyof Contracts]: Signatures<Contracts[Name]> } = {
  store: storeVerbs,
  checkpoints: {
    listCheckpointRules: { args: 1, options: { requester: true } },
    listCheckpoints: { args: 2, options: { requester: true } },
    latestCheckpoint: { args: 2, options: { requester: true } },
    checkpointProgress: { args: 2, options: { requester: true } },
    findData: { args: 1, options: { requester: true } },
    commitCheckpoint: { args: 2, options: { requester: true, origin: true, fence: true, encryption: true } },
  },
  limitCalls: {
    payForRequest: { args: 1, options: {} },
    payForBody: { args: 2, options: {} },
    payForBytes: { args: 3, options: {} },
    chargeRequests: { args: 2, options: {} },
    takeUploadPermit: { args: 1, options: {} },
  },
  forwarder: {
    forward: {
      args: 2,
      options: { team: true, likelyClient: true, changes: true, changedKey: true, asksForLock: true, body: true },
    },
    openPlan: { args: 1, options: { requester: true } },
  },
  keys: { findKeyChain: { args: 1, options: {} } },
  mirror: { askMirror: { args: 1, options: {} } },
};

export const verbs: Readonly<Record<Verb, { readonly args: number; readonly options: object }>> = Object.assign(
  {},
  ...Object.values(verbsOf),
);

/** Selects the options that the verb knows. Callers may pass other fields, which cannot always be sent. */
export function optionsOf(verb: Verb, given: object): object {
  const isSent = (name: string) => name === 'bucketIds' || Object.hasOwn(verbs[verb].options, name);
  return Object.fromEntries(Object.entries(given).filter(([name]) => isSent(name)));
}

/** The common type of all verbs: arguments, then options. The result is a reader, or a value that can be sent. */
export type AnyVerb = (...args: readonly unknown[]) => Promise<unknown>;

export type SerializedError = {
  readonly code: ErrorCode;
  readonly message: string;
  readonly details: ErrorDetails;
  readonly cause?: SerializedCause | undefined;
  /** The stack trace, which is sent only for bugs. */
  readonly stack?: string | undefined;
};

/** The cause of an error: a `CopysetError`, another error with its name and stack, or any other value as text. */
type SerializedCause =
  | { readonly ours: SerializedError }
  | { readonly name: string; readonly message: string; readonly stack: string | undefined }
  | { readonly text: string };

export function serializeError(thrown: unknown): SerializedError {
  const error = toCopysetError(thrown);
  const { code, message, details, cause } = error;
  const stack = error.kind === 'bug' ? error.stack : undefined;
  return { code, message, details, stack, cause: cause === undefined ? undefined : serializeCause(cause) };
}

function serializeCause(cause: unknown): SerializedCause {
  if (cause instanceof CopysetError) return { ours: serializeError(cause) };
  if (cause instanceof Error) return { name: cause.name, message: cause.message, stack: cause.stack };
  return { text: String(cause) };
}

export function deserializeError({ code, message, details, cause, stack }: SerializedError): CopysetError {
  const withCause = cause === undefined ? {} : { cause: deserializeCause(cause) };
  const error = new CopysetError(code, message, { details, ...withCause });
  return stack === undefined ? error : Object.assign(error, { stack });
}

function deserializeCause(cause: SerializedCause): unknown {
  if ('ours' in cause) return deserializeError(cause.ours);
  return 'text' in cause ? cause.text : cause;
}

/** The common part of MessagePort, Worker and parentPort. */
export type Port = {
  postMessage(value: unknown, transferred: ArrayBuffer[]): void;
  on(event: 'message', listener: (value: unknown) => void): unknown;
};

/** The part of an outbox that senders need. */
export type Sender<M> = { add(message: M, transferred?: readonly ArrayBuffer[]): void };

/** Batches the messages of one event loop iteration into a single `postMessage`. */
export class Outbox<M> implements Sender<M> {
  readonly #port: Port;
  #messages: M[] = [];
  #transferred: ArrayBuffer[] = [];

  constructor(port: Port) {
    this.#port = port;
  }

  /** Queues a message. The `transferred` memory then belongs to the receiver, and this thread must not use it again. */
  add(message: M, transferred: readonly ArrayBuffer[] = []): void {
    if (this.#messages.length === 0) afterIteration(() => this.#flush());
    this.#messages.push(message);
    this.#transferred.push(...transferred);
  }

  #flush(): void {
    const [messages, transferred] = [this.#messages, this.#transferred];
    this.#messages = [];
    this.#transferred = [];
    this.#port.postMessage(messages, transferred);
  }
}

/** Calls `take` for each message, in the order in which they were sent. */
export function receiveAll<M>(port: Port, take: (message: M) => void): void {
  port.on('message', (batch) => (batch as readonly M[]).forEach(take));
}
