/**
 * Serves a read of the bucket that mirrors. At the bucket's home, the revision is stored first, and the route then
 * finds it in the bucket like any other. A sender causes only fetches of what it may read. at-replica.ts serves the
 * other sites.
 */

import type { Reply } from '../../../api/s3/operation.ts';
import { abbreviates, isCommitId, type RepositoryName, repositoryKey } from '../../../contracts/hub/layout.ts';
import { namespaceOf, stateOf } from '../../../contracts/hub/namespaces.ts';
import { hubError, isHubError } from '../errors.ts';
import type { Repository } from '../hub-bucket.ts';
import { followAlias, mayRead, nameOf, readEither, readRevision, unreadable } from '../lookup.ts';
import { surveyNamespace } from '../namespaces.ts';
import type { HubCall, Route } from '../route.ts';
import { xetRepository } from '../xet/tokens.ts';
import { type AskHome, AtReplica } from './at-replica.ts';
import { askMirror, isAllowed, isMirror, type MirrorClient, type RevisionName } from './contract.ts';
import { followFetch } from './follow-fetch.ts';

export class MirroredReads {
  readonly #mirror: MirrorClient;
  readonly #atReplica: AtReplica;

  constructor(mirror: MirrorClient) {
    this.#mirror = mirror;
    this.#atReplica = new AtReplica(mirror);
  }

  /** Returns undefined unless this is the bucket that mirrors. */
  clientFor(bucket: string): MirrorClient | undefined {
    return bucket === this.#mirror.bucket ? this.#mirror : undefined;
  }

  /** Any request may be given. One that has nothing to do with the mirror goes straight to its route. */
  async serve(call: HubCall, route: Route, askHome: AskHome): Promise<Reply> {
    const name = route.isWrite || call.mirror === undefined ? undefined : repositoryOf(call);
    if (name === undefined) return await route.handle(call);
    const repository = await followAlias(call, await readEither(call, name, call));
    const { type, id } = repository ?? name;
    const mayFetch = !staysLocal(call, name, repository) && (await this.#mayFetch(call, { type, id }, repository));
    if (!mayFetch) return await route.handle(call);
    const { revision: asked = 'main' } = call.params;
    const commit = repository && (await readRevision(call.bucket, repository, asked))?.id;
    const revision = commit !== undefined && abbreviates(asked, commit) ? commit : asked;
    const wanted = { name: { type, id }, revision };
    if (call.sites.replicaOf !== undefined)
      return await this.#atReplica.serve(call, route, { ...wanted, commit, askHome });
    // A commit never changes. The upstream is still asked, because the repository may have become gated.
    const isInBackground = commit !== undefined && isCommitId(revision);
    if (!isInBackground) call.stopCountingAsLoad();
    if (repository === undefined) await this.#add(call, wanted);
    else await askMirror(call, 'update', { ...wanted, isStored: commit !== undefined, isInBackground });
    const fetchFile: HubCall['fetchFile'] = async (file, range) => {
      call.stopCountingAsLoad();
      return await followFetch(call, file, range);
    };
    const handle = () => route.handle({ ...call, fetchFile });
    // The fetch may have made the repository private. The second attempt checks the permissions for its new keys.
    return await handle().catch((error: unknown) => (isHubError(error, 'Conflict') ? handle() : Promise.reject(error)));
  }

  async #mayFetch(call: HubCall, name: RepositoryName, stored: Repository | undefined): Promise<boolean> {
    if (stored !== undefined) return isMirror(stored) && isAllowed(this.#mirror, name) && (await mayRead(call, stored));
    // Only the upstream knows to whom a name without a namespace belongs.
    if (name.id.includes('/') && !isAllowed(this.#mirror, name)) return false;
    const may = (isPrivate: boolean) => call.may('s3:GetObject', repositoryKey({ ...name, isPrivate }));
    return (await may(false)) || (await may(true));
  }

  /** Stores the first revision of a repository, if the sender may read it in the place where it belongs. */
  async #add(call: HubCall, { name, revision }: RevisionName): Promise<void> {
    const describe = (asked: string) => askMirror(call, 'describe', { name, revision: asked });
    let missing: Error | undefined;
    const info = await describe(revision)
      .catch((error: unknown) => {
        if (revision === 'main' || !isHubError(error, 'RevisionNotFound')) throw error;
        // That error would reveal that a private repository exists.
        missing = error;
        return describe('main');
      })
      .catch(async (error: unknown) => {
        if (isHubError(error, 'RepoNotFound', 'RevisionNotFound') || (await reveals(error, call, name)))
          throw unreadable(call, name, false);
        if (isHubError(error, 'UpstreamFailed', 'UpstreamThrottled') && (await mayBeFirstUpload(call, name)))
          throw hubError('RepoNotFound', `${name.id} does not exist in bucket ${call.bucket.name}. ${error.message}`);
        throw error;
      });
    const isPrivate = info.isPrivate || info.isGated;
    const keys = [name.id, info.id].map((id) => repositoryKey({ ...name, id, isPrivate }));
    if (!isAllowed(this.#mirror, { ...name, id: info.id })) throw unreadable(call, name, false);
    if (!(await call.may('s3:GetObject', ...keys))) throw unreadable(call, name, info.isGated && !info.isPrivate);
    if (missing !== undefined) throw missing;
    await askMirror(call, 'update', { name, revision, info, isStored: false });
  }
}

/**
 * Whether only the bucket may answer, because the namespace is local. A repository that was mirrored before is then
 * served as it is. A replica still asks the home about a repository that it lacks, which may just have been created.
 */
function staysLocal({ namespaces, sites }: HubCall, name: RepositoryName, stored: Repository | undefined): boolean {
  const isLocal = (each: RepositoryName) => stateOf(namespaces, namespaceOf(each)) === 'local';
  if (stored === undefined) return sites.replicaOf === undefined && isLocal(name);
  return isLocal(stored) || (name.id.includes('/') && isLocal(name));
}

/** Whether the error tells what the upstream has refused to the operator's token, which may be a private repository. */
export async function reveals(error: unknown, call: HubCall, name: RepositoryName): Promise<boolean> {
  if (!isHubError(error, 'UpstreamFailed') || error.details.hasToken !== true || error.details.status !== 403)
    return false;
  return !(await call.may('s3:GetObject', repositoryKey({ ...name, isPrivate: true })));
}

/**
 * `Dataset.push_to_hub` asks for its repository, and creates it only if that request fails with status 404. This must
 * work without the upstream if the repository would make its namespace local. Downloads send other requests.
 */
async function mayBeFirstUpload(call: HubCall, name: RepositoryName): Promise<boolean> {
  const { path, namespaces, bucket } = call;
  if (path !== `/api/datasets/${name.id}` || namespaces.isRestricted || stateOf(namespaces, namespaceOf(name)))
    return false;
  const may = (isPrivate: boolean) => call.may('s3:PutObject', repositoryKey({ ...name, isPrivate }));
  return ((await may(false)) || (await may(true))) && (await surveyNamespace(bucket, namespaceOf(name))) !== 'mirrored';
}

/** Returns the repository that the path names. Xet downloads have it in a single segment. */
function repositoryOf(call: HubCall): RepositoryName | undefined {
  if (call.path.startsWith('/xet/read/')) return xetRepository(call);
  return call.params.id === undefined ? undefined : nameOf(call);
}
