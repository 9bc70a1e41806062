/**
 * Every S3 operation is one object of type `Operation`. The object declares which requests select the operation, which
 * permissions it needs and which parameters, headers and body it reads, so that a request can be checked before its
 * handler runs. The handler gets a `Call` and returns a `Reply`. To add an operation, define it in a file in
 * operations/ and add it to the list at the end of that file.
 */

import type { Awaitable } from '../../base/async/promises.ts';
import { encodeInSteps } from '../../base/async/steps.ts';
import type { CopysetError } from '../../base/errors.ts';
import type { PooledBuffer } from '../../base/streams/byte-source.ts';
import type { Requester } from '../../base/teams/fair-shares.ts';
import type { Action, ConditionValues, Resource } from '../../contracts/policy/action.ts';
import type { WriteOrigin } from '../../contracts/s3/notifications.ts';
import { writeErrorXml, writeXml, type XmlFields, xmlPieces } from '../../contracts/s3/write-xml.ts';
import type { Identity } from '../../store/access/credentials.ts';
import type { Checkpoints } from '../../store/object/checkpoint-contract.ts';
import type { ObjectReader, ObjectStore } from '../../store/object/store.ts';
import type { BeginAccessChange } from './access-changes.ts';
import type { EntryRunner } from './batch/contract.ts';
import type { Payload } from './body.ts';
import type { S3Failure } from './errors.ts';
import type { BodySink } from './http/transport.ts';
import { LateHeaders } from './late-headers.ts';
import type { BucketTarget, HeaderFields, ObjectTarget, ServiceTarget, Target } from './request.ts';

type Method = 'GET' | 'HEAD' | 'PUT' | 'POST' | 'DELETE';

/** An authorized request. */
export type Call<T extends Target = Target> = {
  readonly target: T;
  readonly query: ReadonlyMap<string, string>;
  readonly headers: HeaderFields;
  readonly body: Payload;
  readonly store: ObjectStore;
  /** Few requests need the checkpoints, so their wrapper is made on demand. */
  readonly checkpoints: () => Checkpoints;
  readonly identity: Identity;
  /** The client whose memory quota is charged for the request. */
  readonly requester: Requester;
  /** Who has sent the request, for the events that it causes. */
  readonly origin: WriteOrigin;
  /** The region that the store reports to clients. */
  readonly region: string;
  /** The name of this site, if the bucket is replicated. */
  readonly ownSite: string | undefined;
  /** The site that has forwarded the request, if another one has. An edge is no site. */
  readonly fromSite: string | undefined;
  /** The URL that the client used, without its query. */
  readonly url: () => string;
  /** Returns the time in milliseconds since 1970. */
  readonly now: () => number;
  /** Checks a permission. Handlers use it for permissions that depend on the body or on the object. */
  readonly may: (permission: Permission) => boolean;
  /** Says for each of these reads in other buckets whether the sender may make it. */
  readonly mayElsewhere: (
    permissions: readonly Required<Pick<Permission, 'action' | 'resource' | 'values'>>[],
  ) => Promise<boolean[]>;
  readonly audit?: ObjectAudit | undefined;
  /** Set for an operation with `batchOf`. */
  readonly entryRunner?: EntryRunner<Reply> | undefined;
  readonly signal: AbortSignal;
};

export type Permission = {
  readonly action: Action;
  /** The resource that the action applies to. The default is the target of the request. */
  readonly resource?: Resource;
  /** The values for policy conditions. The default is the operation's `conditionValues` and the query's version id. */
  readonly values?: ConditionValues;
  /** Further values, which the handler has found in the body or in the object. */
  readonly moreValues?: ConditionValues;
  /** Set if only a policy can grant the permission, because the operation does not keep to the limits of ACLs. */
  readonly needsPolicy?: true;
  /** Set if a grant for everybody is not enough. */
  readonly needsOwnGrant?: true;
  /** Set if the permission is not needed in a bucket that ignores public ACLs. */
  readonly isForAclsOnly?: true;
};

/** What is known about a request before it is authorized. */
export type RequestInput<T extends Target = Target> = Pick<Call<T>, 'target' | 'query' | 'headers' | 'store'> & {
  readonly signal?: AbortSignal | undefined;
  /** The time of the request. */
  readonly nowMs: number;
};

export type Operation<T extends Target> = {
  readonly name: string;
  readonly level: T['level'];
  readonly method: Method;
  /** The query parameters and the header that select this operation. `true` matches any value of a parameter. */
  readonly when?: {
    readonly query?: Readonly<Record<string, string | true>>;
    readonly header?: string;
    /** The value that the header must have, in lower case. By default, any value selects the operation. */
    readonly headerValue?: string;
  };
  readonly action: Action;
  /** The action that the sender needs instead of `action` if the query contains `versionId`. */
  readonly versionAction?: Action;
  /**
   * Set if the object keys are in the body, so that the handler must call `may` for each key. If no key at all could be
   * allowed, the request is refused before its body is read.
   */
  readonly authorizesKeys?: true;
  /** Set for a batch. Each of its entries is authorized and served as a request for this operation. */
  readonly batchOf?: { readonly name: string; readonly method: Method };
  /**
   * Set if the body has tags or a lock that conditions can test. The handler must then call `may` with them as
   * `moreValues`. The request is refused before its body is read only if no body could be allowed.
   */
  readonly hasValuesInBody?: true;
  /** Returns the permissions that the sender needs in addition to `action`. */
  readonly additionalPermissions?: (
    headers: HeaderFields,
    query: ReadonlyMap<string, string>,
    resource: Resource,
  ) => readonly Permission[];
  /**
   * Returns the values against which policy conditions are evaluated. They must be parsed with the same functions that
   * the handler uses. Input that the operation ignores must not produce a value, because a client could otherwise use
   * that input to satisfy a condition.
   */
  readonly conditionValues?: (request: RequestInput<T>) => Awaitable<ConditionValues>;
  /** Set if a delay could cost the sender a lock. Such a request skips the queues and limits of its team. */
  readonly isUrgent?: true;
  /** Other query parameters that the operation reads. */
  readonly query?: readonly string[];
  /** The `x-amz-*` and `If-*` headers that the operation reads. A name that ends in `-` is a prefix. */
  readonly headers?: readonly string[];
  readonly body: 'none' | 'document' | 'archive' | 'object';
  /** Set if the checksum headers describe the resulting object rather than the request body. */
  readonly checksumIsOfObject?: true;
  /**
   * Describes the constant response of an operation whose feature the store does not support. Only the generated
   * documentation uses this text.
   */
  readonly fixedReply?: string;
  handle(call: Call<T>): Promise<Reply>;
};

export type AnyOperation = Operation<ServiceTarget> | Operation<BucketTarget> | Operation<ObjectTarget>;

export function actionOf(
  { action, versionAction }: Pick<Operation<Target>, 'action' | 'versionAction'>,
  query: ReadonlyMap<string, string>,
): Action {
  return query.has('versionId') ? (versionAction ?? action) : action;
}

export type ReplyBody =
  | { readonly kind: 'none' }
  | { readonly kind: 'bytes'; readonly bytes: Uint8Array }
  /** The data of an object. */
  | ({ readonly kind: 'buffers' } & BuffersBody)
  /** The body that another site sends. The headers of the reply give its length, if that is known. */
  | { readonly kind: 'stream'; readonly buffers: AsyncIterable<PooledBuffer> }
  /** A body that is made while it is sent. `write` is always called. Until it has sent something, it can still fail. */
  | { readonly kind: 'written'; readonly write: (send: BodySink['send']) => Promise<void> }
  /**
   * The result of a slow operation. If the result is not ready soon, the HTTP server sends status 200 and then white
   * space. The document that follows may still be an error.
   */
  | LateBody;

export type LateBody = { readonly kind: 'late'; readonly reply: Promise<Reply>; readonly headers: LateHeaders };

/** A body of exactly `bytes` bytes. If it cannot be sent completely, the connection is closed. */
export type BuffersBody = {
  readonly bytes: number;
  readonly reader: Pick<ObjectReader, 'buffers' | 'pieces' | 'whole' | 'readNow' | 'plan'>;
};

export type Reply = {
  readonly status: number;
  /**
   * The response headers. Each character of a value stands for one byte (0 to 255). The HTTP server adds
   * Content-Length, except for HEAD.
   */
  readonly headers: Readonly<Record<string, string>>;
  readonly body: ReplyBody;
  /** What the body says, as headers. The entry of a batch has them, because its result has no body. */
  readonly entryHeaders?: Readonly<Record<string, string>>;
  /** The result for each object, if the request names its objects in the body. */
  readonly objects?: readonly ObjectResult[];
  /** See `ForwardedReply.changedKeys`. */
  readonly changedKeys?: readonly string[] | undefined;
  /** If the request has failed after it changed some objects, the client gets this error instead of the reply. */
  readonly failure?: CopysetError | undefined;
};

/** What happened to one of the objects of a request. `code` and `reason` describe the error, if any. */
export type ObjectResult = {
  readonly key: string;
  readonly action: Action;
  readonly versionId: string | undefined;
  readonly code?: string;
  readonly reason?: string;
  /** Whether object lock has caused the error. */
  readonly isLocked?: boolean;
};

/** An operation with `authorizesKeys` tells the audit log about each object itself. */
export type ObjectAudit = {
  /** The store of the request calls this, so that no handler has to. */
  readonly beginAccessChange: BeginAccessChange;
  /** Call this before each change. It rejects with `busy` if the log stays full. */
  awaitCapacity(): Promise<void> | undefined;
  /** `wasTried` says whether the store was asked to make the change. */
  add(object: ObjectResult, attempt: { readonly wasTried: boolean }): void;
};

export function emptyReply(status: number, headers: Readonly<Record<string, string>> = {}): Reply {
  return { status, headers, body: { kind: 'none' } };
}

export function xmlReply(
  root: string,
  content: XmlFields | readonly XmlFields[] | string,
  headers: Readonly<Record<string, string>> = {},
): Reply {
  return documentReply(200, writeXml(root, content), headers);
}

/** Works like `xmlReply` for a long list, which is written in steps. */
export async function longXmlReply(
  root: string,
  content: XmlFields | readonly XmlFields[],
  headers: Reply['headers'] = {},
): Promise<Reply> {
  const bytes = await encodeInSteps(xmlPieces(root, content));
  return { status: 200, headers: { 'content-type': 'application/xml', ...headers }, body: { kind: 'bytes', bytes } };
}

/** A reply that returns a stored document unchanged. */
export function textReply(contentType: string, text: string): Reply {
  return documentReply(200, text, { 'content-type': contentType });
}

/** A reply of one of Copyset's own operations. */
export function jsonReply(value: object): Reply {
  return textReply('application/json', JSON.stringify(value));
}

/** A reply for an operation that may run longer than the client's timeout. It must propose its headers early. */
export function lateReply(run: (headers: LateHeaders) => Promise<Reply>): Reply {
  const headers = new LateHeaders();
  const body = { kind: 'late', reply: run(headers), headers } as const;
  return { status: 200, headers: { 'content-type': 'application/xml' }, body };
}

/** If the work of the reply continues, it takes over what is `held`, and releases that when it has ended. */
export function holding(reply: Reply, held: DisposableStack): Reply {
  const { body } = reply;
  if (body.kind !== 'late' && body.kind !== 'written') return reply;
  const own = held.move();
  const release = () => own.dispose();
  if (body.kind === 'late') return { ...reply, body: { ...body, reply: body.reply.finally(release) } };
  return { ...reply, body: { ...body, write: (send) => body.write(send).finally(release) } };
}

/** A reply with an S3 error document. `resource` is the path exactly as the client sent it. */
export function errorReply(
  failure: S3Failure,
  about: { readonly resource: string; readonly requestId: string },
): Reply {
  const { code, message, fields, headers, status } = failure;
  const document = { Code: code, Message: message, ...fields, Resource: about.resource, RequestId: about.requestId };
  return documentReply(status, writeErrorXml(document), headers);
}

function documentReply(status: number, text: string, headers: Readonly<Record<string, string>>): Reply {
  const bytes = Buffer.from(text); // This is faster than TextEncoder for long documents.
  return { status, headers: { 'content-type': 'application/xml', ...headers }, body: { kind: 'bytes', bytes } };
}

/** The region that the store reports by default. Clients may sign their requests for any region. */
export const defaultRegion = 'us-east-1';
