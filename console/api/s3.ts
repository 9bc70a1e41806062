/**
 * Sends S3 requests as the user of the session. The server signs them, so the AWS SDK would add nothing but its size.
 * All functions reject with an `ApiError` whose code is that of S3.
 */
import { type UseQueryResult, useQuery } from '@tanstack/react-query';
import { consolePaths, type Permission } from '../../src/contracts/admin/console-contract.ts';
import { ApiError, errorOf, send } from './request.ts';
import { can } from './session.ts';
import { parseXml, textOf } from './xml.ts';

export type Target = {
  readonly bucket?: string | undefined;
  readonly key?: string | undefined;
  readonly versionId?: string | undefined;
  /** Parameters that are undefined are left out. */
  readonly query?: Readonly<Record<string, string | number | undefined>>;
};

type S3Request = Target & {
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
  readonly signal?: AbortSignal | undefined;
};

/** The path and query of a request, as an S3 client would send them. */
export function pathOf({ bucket = '', key, versionId, query }: Target): string {
  const path = key === undefined ? '' : `/${encodeURIComponent(key).replaceAll('%2F', '/')}`;
  const parameters = Object.entries({ ...query, versionId }).flatMap(([name, value]) =>
    value === undefined ? [] : `${name}=${encodeURIComponent(value)}`,
  );
  return `/${encodeURIComponent(bucket)}${path}${parameters.length === 0 ? '' : '?'}${parameters.join('&')}`;
}

export function urlOf(target: Target): string {
  return `${consolePaths.s3}?target=${encodeURIComponent(pathOf(target))}`;
}

/** The address of a tar archive with everything in the folder. */
export function archiveUrl(bucket: string, prefix: string): string {
  return `${consolePaths.archive}?${new URLSearchParams({ bucket, prefix }).toString()}`;
}

export async function s3(method: string, { headers = {}, body, signal, ...target }: S3Request): Promise<Response> {
  const init = { method, headers, body: body ?? null, signal: signal ?? null, cache: 'no-store' } as const;
  const response = await send(urlOf(target), init);
  if (!response.ok) throw await s3ErrorOf(response);
  return response;
}

/** Returns the root element of the response. A slow operation reports its error after the status 200. */
export async function s3Xml(method: string, request: S3Request): Promise<Element> {
  const root = parseXml(await (await s3(method, request)).text());
  if (root.localName === 'Error') throw errorIn(root, 500);
  return root;
}

/** The response to HEAD has no body, and errors of the session are JSON. */
export async function s3ErrorOf(response: Response): Promise<ApiError> {
  const text = await response.clone().text();
  if (text.includes('<Error>')) return errorIn(parseXml(text), response.status);
  return response.status === 403 && text === ''
    ? new ApiError(403, 'AccessDenied', 'Access denied')
    : errorOf(response);
}

export function errorIn(error: Element, status: number): ApiError {
  return new ApiError(status, textOf(error, 'Code'), textOf(error, 'Message'));
}

export function isMissing(error: unknown): boolean {
  return error instanceof ApiError && error.status === 404;
}

/**
 * Rejects without a request if the user lacks the permission, so that looking at a page does not fill the audit log.
 */
export async function requirePermission(permission: Permission): Promise<void> {
  if (!(await can(permission)))
    throw new ApiError(403, 'AccessDenied', `Your permissions do not include \`${permission.action}\` here`);
}

type Timing<Data> = {
  readonly enabled?: boolean;
  readonly everyMs?: number;
  readonly repeatsIf?: (data: Data) => boolean;
};

/** Loads something that needs a permission. `key` must differ between all uses with the same permission. */
export function useS3<Data>(
  permission: Permission,
  key: unknown,
  load: (signal: AbortSignal) => Promise<Data>,
  { enabled = true, everyMs, repeatsIf = () => true }: Timing<Data> = {},
): UseQueryResult<Data> {
  return useQuery({
    queryKey: ['s3', permission, key],
    enabled,
    queryFn: ({ signal }) => requirePermission(permission).then(() => load(signal)),
    refetchInterval: ({ state: { data, error } }) =>
      error === null && data !== undefined && repeatsIf(data) && (everyMs ?? false),
  });
}
