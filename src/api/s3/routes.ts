/**
 * Selects the operation for a request. Parts of the request that the operation does not read are ignored, except for
 * the following, which get status 501:
 *
 * - headers in `refusedHeaders`
 * - on GET and HEAD, query parameters that are subresources, such as `?retention`
 * - on other methods, all query parameters, because `DELETE /bucket?lifecycle` must not delete the bucket
 */

import { assert } from '../../base/assert.ts';
import type { CopysetError } from '../../base/errors.ts';
import { actions } from '../../contracts/policy/action.ts';
import { s3Error } from './errors.ts';
import { checksumKindOf } from './fields/checksums.ts';
import { fenceHeader } from './fields/fence.ts';
import type { AnyOperation } from './operation.ts';
import type { ParsedTarget, RequestHead } from './request.ts';

type Route = {
  readonly name: string;
  /** The HTTP method and the level of the target, such as `GET bucket`. */
  readonly group: string;
  /** The route applies to requests with this header and these query parameters (`true` matches any value). */
  readonly header: string | undefined;
  readonly headerValue?: string | undefined;
  readonly conditions: readonly (readonly [name: string, value: string | true])[];
  /** Query parameters that the operation reads. */
  readonly query: ReadonlySet<string>;
  /** The operation, or undefined if the store does not implement it. */
  readonly operation: AnyOperation | undefined;
};

export class RouteTable {
  /** The routes, grouped by method and level. Within a group, routes with more conditions come first. */
  readonly #routes: ReadonlyMap<string, readonly Route[]>;
  /** Names of query parameters that select an operation, such as `acl` and `retention`. */
  readonly #subresources: ReadonlySet<string>;

  constructor(operations: readonly AnyOperation[]) {
    checkOperations(operations);
    const routes = [...operations.map(routeOf), ...Object.entries(unsupportedOperations).map(unsupportedRoute)];
    const sorted = routes.toSorted((left, right) => countConditions(right) - countConditions(left));
    this.#routes = Map.groupBy(sorted, ({ group }) => group);
    const selectors = routes.flatMap(({ conditions }) => conditions.slice(0, 1));
    this.#subresources = new Set(selectors.filter(([, value]) => value === true).map(([name]) => name));
  }

  match(head: RequestHead, { target: { level }, query }: ParsedTarget): AnyOperation {
    const route = findRoute(this.#routes.get(`${head.method} ${level}`) ?? [], head, query);
    if (route === undefined) throw unsupported(`${head.method} on ${levelNames[level]}`);
    if (route.operation === undefined) throw unsupported(route.name);
    const isRead = head.method === 'GET' || head.method === 'HEAD';
    for (const name of query.keys()) {
      const isAccepted = route.query.has(name) || (isRead && !this.#subresources.has(name));
      if (!isAccepted) throw unsupported(`${route.name} with ?${name}`);
    }
    refuseHeaders(route.operation, head, isRead);
    return route.operation;
  }
}

const levelNames = { service: 'the service', bucket: 'a bucket', object: 'an object' } as const;

const alternatives: Readonly<Record<string, string>> = {
  PutBucketReplication: '; use `copyset bucket replicate BUCKET --sites A,B`',
  DeleteBucketReplication: '; use `copyset bucket replicate BUCKET --stop`',
};

function unsupported(what: string): CopysetError {
  return s3Error('NotImplemented', `${what} is not supported${alternatives[what] ?? ''}`);
}

function checkOperations(operations: readonly AnyOperation[]): void {
  const routes = new Set<string>();
  for (const { name, action, level, method, when = {} } of operations) {
    const route = JSON.stringify([level, method, when]);
    assert(actions.includes(action), `${name}: a declared action`);
    assert(!routes.has(route), `${name}: a route of its own`);
    routes.add(route);
  }
}

function routeOf(operation: AnyOperation): Route {
  const { name, method, level, when: { query = {}, header, headerValue } = {} } = operation;
  // SDKs add the parameter `x-id` with the name of the operation.
  const known = new Set(['x-id', ...(operation.query ?? []), ...Object.keys(query)]);
  return {
    name,
    group: `${method} ${level}`,
    header,
    headerValue,
    conditions: Object.entries(query),
    query: known,
    operation,
  };
}

const levels: Readonly<Record<string, string>> = { '/': 'service', '/bucket': 'bucket', '/bucket/key': 'object' };

/**
 * Creates the route of an unsupported operation. `request` is a method and target, such as `PUT /bucket/key?retention`.
 */
function unsupportedRoute([name, request]: readonly [string, string]): Route {
  const [method = '', target = ''] = request.split(' ');
  const { pathname, searchParams } = new URL(target, 'http://host');
  const conditions = [...searchParams].map(([key, value]) => [key, value === '' ? true : value] as const);
  const group = `${method} ${levels[pathname]}`;
  return { name, group, header: undefined, conditions, query: new Set(), operation: undefined };
}

function countConditions({ conditions, header }: Route): number {
  return conditions.length + (header === undefined ? 0 : 1);
}

function findRoute(
  routes: readonly Route[],
  { headers }: RequestHead,
  query: ReadonlyMap<string, string>,
): Route | undefined {
  for (const route of routes) {
    const { header, headerValue, conditions } = route;
    if (conditions.length > query.size || (header !== undefined && !headers.has(header))) continue;
    if (headerValue !== undefined && headers.get(header ?? '')?.toLowerCase() !== headerValue) continue;
    if (conditions.every(([name, value]) => query.has(name) && (value === true || query.get(name) === value)))
      return route;
  }
  return undefined;
}

/**
 * The Amazon S3 operations that the store does not support, each with the request that selects it
 * (docs.aws.amazon.com/AmazonS3/latest/API/API_Operations.html). docs/reference/s3.md shows this list.
 */
export const unsupportedOperations: Readonly<Record<string, string>> = {
  CreateBucketMetadataConfiguration: 'POST /bucket?metadataConfiguration',
  CreateBucketMetadataTableConfiguration: 'POST /bucket?metadataTable',
  CreateSession: 'GET /bucket?session',
  DeleteBucketAnalyticsConfiguration: 'DELETE /bucket?analytics',
  DeleteBucketIntelligentTieringConfiguration: 'DELETE /bucket?intelligent-tiering',
  DeleteBucketInventoryConfiguration: 'DELETE /bucket?inventory',
  DeleteBucketMetadataConfiguration: 'DELETE /bucket?metadataConfiguration',
  DeleteBucketMetadataTableConfiguration: 'DELETE /bucket?metadataTable',
  DeleteBucketMetricsConfiguration: 'DELETE /bucket?metrics',
  DeleteBucketReplication: 'DELETE /bucket?replication',
  DeleteBucketWebsite: 'DELETE /bucket?website',
  DeleteObjectAnnotation: 'DELETE /bucket/key?annotation',
  GetBucketAbac: 'GET /bucket?abac',
  GetBucketAnalyticsConfiguration: 'GET /bucket?analytics&id',
  GetBucketDefaultStorageClass: 'GET /bucket?default-storage-class',
  GetBucketIntelligentTieringConfiguration: 'GET /bucket?intelligent-tiering&id',
  GetBucketInventoryConfiguration: 'GET /bucket?inventory&id',
  GetBucketMetadataConfiguration: 'GET /bucket?metadataConfiguration',
  GetBucketMetadataTableConfiguration: 'GET /bucket?metadataTable',
  GetBucketMetricsConfiguration: 'GET /bucket?metrics&id',
  GetObjectAnnotation: 'GET /bucket/key?annotation&annotationName',
  GetObjectTorrent: 'GET /bucket/key?torrent',
  GetPart: 'GET /bucket/key?part',
  ListBucketAnalyticsConfigurations: 'GET /bucket?analytics',
  ListBucketIntelligentTieringConfigurations: 'GET /bucket?intelligent-tiering',
  ListBucketInventoryConfigurations: 'GET /bucket?inventory',
  ListBucketMetricsConfigurations: 'GET /bucket?metrics',
  ListDirectoryBuckets: 'GET /?x-id=ListDirectoryBuckets',
  ListObjectAnnotations: 'GET /bucket/key?annotation',
  PutBucketAbac: 'PUT /bucket?abac',
  PutBucketAccelerateConfiguration: 'PUT /bucket?accelerate',
  PutBucketAnalyticsConfiguration: 'PUT /bucket?analytics',
  PutBucketDefaultStorageClass: 'PUT /bucket?default-storage-class',
  PutBucketIntelligentTieringConfiguration: 'PUT /bucket?intelligent-tiering',
  PutBucketInventoryConfiguration: 'PUT /bucket?inventory',
  PutBucketLogging: 'PUT /bucket?logging',
  PutBucketMetricsConfiguration: 'PUT /bucket?metrics',
  PutBucketReplication: 'PUT /bucket?replication',
  PutBucketRequestPayment: 'PUT /bucket?requestPayment',
  PutBucketWebsite: 'PUT /bucket?website',
  PutObjectAnnotation: 'PUT /bucket/key?annotation',
  RenameObject: 'PUT /bucket/key?renameObject',
  RestoreObject: 'POST /bucket/key?restore',
  SelectObjectContent: 'POST /bucket/key?select',
  UpdateBucketMetadataAnnotationTableConfiguration: 'PUT /bucket?metadataAnnotationTable',
  UpdateBucketMetadataInventoryTableConfiguration: 'PUT /bucket?metadataInventoryTable',
  UpdateBucketMetadataJournalTableConfiguration: 'PUT /bucket?metadataJournalTable',
  UpdateObjectEncryption: 'PUT /bucket/key?encryption',
  WriteGetObjectResponse: 'POST /WriteGetObjectResponse',
};

type RefusedHeader = {
  /** The header name in lower case. A name that ends in `-` stands for every header that begins with it. */
  readonly name: string;
  readonly purpose: string;
  /** The requests in which the header is refused. With `writes`, the header is ignored on GET and HEAD. */
  readonly on: 'writes' | 'all requests';
  /** The lower-case values with which the header has no effect and is therefore ignored. */
  readonly harmlessValues?: readonly string[];
};

/**
 * The headers that are refused unless the operation reads them. Ignoring such a header could store data without the
 * protection that the client requested, or overwrite data that the client wants to keep. The first entry that matches a
 * name applies.
 */
export const refusedHeaders: readonly RefusedHeader[] = [
  { name: 'x-amz-server-side-encryption', purpose: 'encryption', on: 'all requests' },
  { name: 'x-amz-server-side-encryption-', purpose: 'encryption', on: 'all requests' },
  { name: 'x-amz-copy-source-server-side-encryption-', purpose: 'encryption', on: 'all requests' },
  { name: 'x-amz-bucket-object-lock-enabled', purpose: 'retention', on: 'writes', harmlessValues: ['false'] },
  { name: 'x-amz-object-lock-legal-hold', purpose: 'retention', on: 'writes', harmlessValues: ['off'] },
  { name: 'x-amz-object-lock-', purpose: 'retention', on: 'writes' },
  {
    name: 'x-amz-acl',
    purpose: 'grants',
    on: 'writes',
    harmlessValues: ['private', 'bucket-owner-read', 'bucket-owner-full-control'],
  },
  { name: 'x-amz-grant-', purpose: 'grants', on: 'writes' },
  { name: 'x-amz-write-offset-bytes', purpose: 'appends and partial writes', on: 'writes' },
  { name: 'content-range', purpose: 'appends and partial writes', on: 'writes' },
  { name: 'x-amz-copy-source-range', purpose: 'appends and partial writes', on: 'writes' },
  { name: 'if-match', purpose: 'conditions', on: 'all requests' },
  { name: 'if-none-match', purpose: 'conditions', on: 'writes' },
  { name: 'if-unmodified-since', purpose: 'conditions', on: 'all requests' },
  { name: fenceHeader, purpose: 'fencing tokens', on: 'writes' },
  { name: 'x-amz-if-match-', purpose: 'conditions', on: 'writes' },
  { name: 'x-amz-checksum-', purpose: 'checksums that the store cannot verify', on: 'writes' },
];

/**
 * Matches any name in `refusedHeaders`. A single expression is used for speed, because every header of every request is
 * tested.
 */
// Harmless pattern: It is anchored, and its computed parts are fixed words.
const refusedNames = new RegExp(`^(?:${refusedHeaders.map(({ name }) => name.replace(/[^-]$/, '$&$')).join('|')})`);

function refuseHeaders(operation: AnyOperation, { headers }: RequestHead, isRead: boolean): void {
  for (const name of headers.names) {
    if (!refusedNames.test(name) || reads(operation, name)) continue;
    const refused = refusedHeaders.find((each) => covers(each.name, name));
    if (refused === undefined || (isRead && refused.on === 'writes')) continue;
    const isHarmless = refused.harmlessValues?.includes(headers.get(name)?.toLowerCase() ?? '') === true;
    if (!isHarmless) throw unsupported(`${operation.name} with ${name}`);
  }
}

/** These headers begin with `x-amz-checksum-` but are not checksums, so it is safe to ignore them. */
const checksumSettings = ['x-amz-checksum-algorithm', 'x-amz-checksum-mode', 'x-amz-checksum-type'];

function reads(operation: AnyOperation, header: string): boolean {
  if (checksumKindOf(header) !== undefined || checksumSettings.includes(header)) return true;
  // Parts and aborts change no object. They may carry a fence, so that a client can add it to all requests.
  if (header === fenceHeader && operation.when?.query?.uploadId === true) return true;
  return (operation.headers ?? []).some((name) => covers(name, header));
}

/** A name that ends in `-` stands for every header that begins with it. */
export function covers(name: string, header: string): boolean {
  return name.endsWith('-') ? header.startsWith(name) : header === name;
}
