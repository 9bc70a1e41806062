/** Gives an object of a Copyset store a new date, by copying it onto itself. That is atomic, and has no size limit. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { isCopysetError } from '../../../base/errors.ts';
import type { S3Path, S3Rewrite } from '../client.ts';
import type { HeaderPair } from '../sigv4/sign.ts';
import type { RequestSender } from '../wire/request-sender.ts';
import type { S3Response } from '../wire/response.ts';
import { childrenOf, findText } from '../wire/xml.ts';
import { headerPairs, objectInfo } from './object-headers.ts';
import { copySourcePairs } from './objects.ts';

const sse = 'x-amz-server-side-encryption';
const retainUntil = 'x-amz-object-lock-retain-until-date';
const legalHold = 'x-amz-object-lock-legal-hold';

export async function prepareRewrite(sender: RequestSender, path: S3Path, options?: CallOptions): Promise<S3Rewrite> {
  const request = { method: 'HEAD', ...path, headers: [['x-copyset-read', 'home']] } as const;
  const { info, answeredAtMs, protections } = await sender.send(request, readHead, options);
  const { etag, headers } = info;
  const kept = [...copySourcePairs({ ...path, etag }), ...protections, ...(await aclPairs(sender, path, options))];
  const copy = async (more: readonly HeaderPair[]) => {
    const all = [...kept, ['x-amz-metadata-directive', 'REPLACE'] as const, ...more];
    await sender.document({ method: 'PUT', ...path, headers: all }, options);
  };
  return {
    metadata: headers.metadata ?? {},
    answeredAtMs,
    // The store checks all permissions before this condition, which cannot hold.
    check: () =>
      copy([['if-none-match', '*']]).catch((error: unknown) => {
        if (!isCopysetError(error, 'precondition_failed')) throw error;
      }),
    write: (metadata) => copy(headerPairs({ ...headers, metadata })),
  };
}

/** A copy inherits the tags and the checksum, but neither the encryption nor the lock. */
async function readHead(response: S3Response) {
  await response.discard();
  const answeredAtMs = Date.parse(response.header('date') ?? '');
  const names = [sse, `${sse}-aws-kms-key-id`, `${sse}-context`];
  if (response.header(legalHold) === 'ON') names.push(legalHold);
  if (Date.parse(response.header(retainUntil) ?? '') > answeredAtMs) names.push(retainUntil, 'x-amz-object-lock-mode');
  const protections = names
    .map((name) => [name, response.header(name)] as const)
    .filter((pair): pair is HeaderPair => pair[1] !== undefined);
  return { info: objectInfo(response), answeredAtMs, protections };
}

async function aclPairs(sender: RequestSender, path: S3Path, options?: CallOptions): Promise<HeaderPair[]> {
  try {
    const root = await sender.document({ method: 'GET', ...path, query: { acl: '' } }, options);
    const groups = childrenOf(root, 'AccessControlList')
      .flatMap((list) => childrenOf(list, 'Grant'))
      .flatMap((grant) => childrenOf(grant, 'Grantee'))
      .map((grantee) => findText(grantee, 'URI')?.split('/').at(-1));
    if (groups.includes('AllUsers')) return [['x-amz-acl', 'public-read']];
    return groups.includes('AuthenticatedUsers') ? [['x-amz-acl', 'authenticated-read']] : [];
  } catch (error) {
    if (isCopysetError(error, 'access.denied')) return [];
    throw error;
  }
}
