/**
 * Before the library `kernels` loads code, it asks whether the hub trusts the namespace. Only the upstream of a mirror
 * can say so. Its answer is stored with each mirrored kernel, so that those also load while the upstream is
 * unreachable.
 */

import type { Reply } from '../../../api/s3/operation.ts';
import { maxRepositoryBytes } from '../../../contracts/hub/documents.ts';
import { isRepositoryId, repositoryKey } from '../../../contracts/hub/layout.ts';
import { namespaceOf } from '../../../contracts/hub/namespaces.ts';
import { hubError } from '../errors.ts';
import { askMirror, isPublisherAllowed } from '../mirror/contract.ts';
import { repositoriesOf } from '../namespaces.ts';
import { jsonReply } from '../replies.ts';
import type { HubCall, Route } from '../route.ts';

const maxReadKernels = 200;

async function describePublisher(call: HubCall): Promise<Reply> {
  const { namespace: name = '' } = call.params;
  const { bucket, mirror } = call;
  const place = { type: 'kernels', id: `${name}/any`, isPrivate: false } as const;
  const missing = hubError(
    'RepoNotFound',
    `Bucket ${bucket.name} has no kernels of ${name.slice(0, 100)} for this key`,
  );
  if (!isRepositoryId(place.id) || !(await call.may('s3:GetObject', repositoryKey(place)))) throw missing;
  const reply = (trustedKernelPublisher: boolean) => jsonReply({ name, fullname: name, trustedKernelPublisher });
  if (await isStoredAsTrusted(call, namespaceOf(place))) return reply(true);
  if (mirror === undefined || !isPublisherAllowed(mirror, name)) throw missing;
  call.stopCountingAsLoad();
  return await (call.forwardToHome() ?? askMirror(call, 'isTrustedPublisher', { namespace: name }).then(reply));
}

/** A kernel's document is updated when clients read it. So one that says "not trusted" may be newer than all others. */
async function isStoredAsTrusted({ bucket }: HubCall, namespace: string): Promise<boolean> {
  const answers: (boolean | undefined)[] = [];
  for await (const kernel of repositoriesOf(bucket, namespace, 'kernels')) {
    answers.push(kernel?.document.isTrustedPublisher);
    if (answers.length === maxReadKernels || bucket.documentBytes > maxRepositoryBytes) break;
  }
  return answers.includes(true) && !answers.includes(false);
}

export const publisherRoute: Route = {
  name: 'HubDescribePublisher',
  methods: ['GET'],
  path: '/api/organizations/:namespace/overview',
  handle: describePublisher,
};
