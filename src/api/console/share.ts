/** Creates presigned URLs for one object. */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { ShareLink, ShareRequest } from '../../contracts/admin/console-contract.ts';
import { checkBucketName, checkKey } from '../../contracts/s3/names.ts';
import { uriEncode } from '../../contracts/s3/sigv4/canonical.ts';
import { presignTarget } from '../../contracts/s3/sigv4/sign.ts';
import { teamOf } from '../../store/access/credentials.ts';
import { issueTemporaryCredentials } from '../../store/access/temporary-credentials.ts';
import type { Authorizer } from '../s3/authorizer.ts';
import { maxExpiresSeconds } from '../s3/signature/presigned.ts';
import { attachment } from './browser-transport.ts';
import type { ConsoleDependencies } from './dependencies.ts';
import type { User } from './sessions.ts';
import type { Visit } from './visit.ts';

/**
 * A URL shows an access key id and a session token, which are worthless without their secret. Its signature covers the
 * method, the object and the version.
 *
 * The URL of a key's user gets temporary credentials of its own, so that it can outlive the session, as one that the
 * key has signed would. The roles of a user were verified only for the session, so their URL ends with it.
 */
export async function share(
  deps: ConsoleDependencies & { readonly authorizer: Authorizer },
  user: User,
  { bucket, key, versionId, seconds }: ShareRequest,
  options: CallOptions,
): Promise<ShareLink> {
  checkBucketName(bucket);
  checkKey(key);
  const { identity } = user.sender;
  const action = versionId === undefined ? 's3:GetObject' : 's3:GetObjectVersion';
  const permission = { action, resource: { bucket, key }, values: { 's3:VersionId': versionId } } as const;
  const [isAllowed] = await deps.authorizer.allows(user.sender, [permission], options);
  const shared = { resource: `/${bucket}/${key}`, version_id: versionId, input: { seconds } };
  const entry = { who: identity.accessKeyId, action: 'console:share', ...shared, source: user.client.address };
  const { team } = teamOf(identity);
  if (!isAllowed) {
    deps.audit.note({ ...entry, result: 'refused' }, team);
    throw new CopysetError('access.denied', `Access denied: sharing this object needs ${action}`);
  }
  await deps.audit.awaitCapacity(`sessions ${team}`, options);
  deps.audit.change(`sessions ${team}`, { ...entry, result: 'ok' });

  const atMs = deps.clock.wallMs();
  const durationMs = Math.min(seconds, maxExpiresSeconds) * 1000;
  const credentials =
    identity.kind === 'role'
      ? user.credentials
      : await issueTemporaryCredentials(deps, { source: { accessKeyId: identity.accessKeyId }, durationMs }, options);
  const expiresAtMs = Math.min(atMs + durationMs, credentials.expiresAtMs);
  const path = `/${bucket}/${encodeKey(key)}`;
  // An object that is shown as a page would run its scripts on the console's host.
  const query = [`response-content-disposition=${uriEncode(attachment(path), { keepSlash: false })}`];
  if (versionId !== undefined) query.push(`versionId=${uriEncode(versionId, { keepSlash: false })}`);
  const { origin, host } = new URL(s3UrlOf(deps, user));
  const request = { method: 'GET', target: `${path}?${query.join('&')}`, headers: [['host', host]] } as const;
  const signer = { ...credentials, region: deps.s3.region };
  const expiresSeconds = Math.max(1, Math.floor((expiresAtMs - atMs) / 1000));
  return { url: origin + presignTarget(request, { signer, atMs, expiresSeconds }), expiresAtMs };
}

/** A browser would remove the segments `.` and `..` from a path, so a key that has them gets encoded slashes. */
function encodeKey(key: string): string {
  return uriEncode(key, { keepSlash: !/(^|\/)\.\.?(\/|$)/.test(key) });
}

/**
 * If the S3 API listens on all addresses, it is assumed to have the name by which the browser has found the console.
 */
export function s3UrlOf({ s3Url, endpoint }: ConsoleDependencies, { url }: Visit): string {
  return s3Url ?? endpoint.replace(/(?<=\/\/)(0\.0\.0\.0|\[::\])(?=:)/, () => url.hostname);
}
