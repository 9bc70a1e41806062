/** What all routes that upload to a repository have in common. */
import { type RepositoryName, repositoryKey } from '../../contracts/hub/layout.ts';
import { refuseMirror } from './changes/repository.ts';
import { hubError } from './errors.ts';
import type { Repository } from './hub-bucket.ts';
import { findRepository } from './lookup.ts';
import type { HubCall } from './route.ts';

/** Finds the repository, and rejects unless the sender may commit to it. A client thus fails before it sends data. */
export async function findWritable(call: HubCall): Promise<Repository> {
  const repository = await findRepository(call);
  await call.require('s3:PutObject', repositoryKey(repository));
  refuseMirror(repository);
  if (/^(1|true)$/i.test(call.query.get('create_pr') ?? ''))
    throw hubError('BadRequest', 'Copyset has no pull requests. Upload to a branch instead, with --revision NAME');
  return repository;
}

/** The URL always names the type, because huggingface_hub 0.36 would otherwise take the bucket's name for it. */
export function repositoryUrl({ endpoint }: HubCall, { type, id }: RepositoryName): string {
  return `${endpoint}/${type}/${id}`;
}
