/**
 * The mirror has two halves. The one in the main thread (mirror.ts) has the token, talks to the upstream and writes to
 * the bucket. The other one (mirrored-reads.ts) runs wherever requests are served. It checks permissions, asks for what
 * the bucket lacks, and then reads the bucket. This file describes the calls between them.
 */

import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import type { Requester } from '../../../base/teams/fair-shares.ts';
import type { Refs, RevisionInfo } from '../../../clients/hub/answers.ts';
import type { HubFile } from '../../../contracts/hub/documents.ts';
import type { RepositoryName, RepositoryPlace } from '../../../contracts/hub/layout.ts';
import type { WriteOrigin } from '../../../contracts/s3/notifications.ts';
import type { UploadId } from '../../../contracts/storage/ids.ts';
import type { HubBucket, Repository } from '../hub-bucket.ts';
import type { History, HistoryRequest } from './history.ts';

export type MirrorSettings = {
  /** Only this bucket mirrors, so that the users of other buckets cannot use the operator's token. */
  readonly bucket: string;
  /** The patterns of the repositories that may be fetched. An empty list allows all. */
  readonly repositories: readonly string[];
  /** How long a branch is served before the upstream is asked again. */
  readonly refreshMs: number;
};

/** The client whose request has caused some work. */
export type Cause = { readonly requester?: Requester | undefined; readonly origin?: WriteOrigin | undefined };

export type RevisionName = { readonly name: RepositoryName; readonly revision: string };

export type Update = RevisionName & {
  /** What the upstream has just said about a repository that the bucket lacks. */
  readonly info?: RevisionInfo;
  /** Whether the bucket has this revision. The call then returns quickly, even if the upstream fails or hangs. */
  readonly isStored: boolean;
  /** If set, a call for a stored revision does not wait for the upstream at all. */
  readonly isInBackground?: boolean;
};

export type MirroredCommit = { readonly place: RepositoryPlace; readonly commit: string };

export type MirroredFile = MirroredCommit & { readonly file: HubFile };

/** The first `bytes` of the file are in parts of this upload. They are not verified. The parts begin at `starts`. */
export type Progress = { readonly id: UploadId; readonly starts: readonly number[]; readonly bytes: number };

export type MirrorCalls = {
  /** Asks the upstream about a revision, and stores nothing. */
  describe(request: RevisionName): RevisionInfo;
  /** Asks the upstream whether it trusts the kernels of a namespace, and stores nothing. */
  isTrustedPublisher(request: { readonly namespace: string }): boolean;
  /** Stores the upstream's current commit of a revision, without its files. */
  update(request: Update): undefined;
  /** Starts to fetch a file if necessary. Returns when the progress differs from `knownBytes`, or after a while. */
  fetch(request: MirroredFile & { readonly knownBytes: number }): Progress | 'waiting' | 'stored';
  /** These three only ask the upstream, and store nothing. `revision` is the id of a commit. */
  readHistory(request: HistoryRequest): History;
  listRefs(request: { readonly name: RepositoryName }): Refs;
  listFiles(request: RevisionName): HubFile[];
};

/** An import may ask for a name in a local namespace, and waits while the upstream limits the rate. */
export type Purpose = 'read' | 'import';

export type MirrorMessage = {
  [Verb in keyof MirrorCalls]: { verb: Verb; request: Parameters<MirrorCalls[Verb]>[0]; cause: Cause };
}[keyof MirrorCalls] & { readonly purpose: Purpose };

/**
 * The half in the main thread, as requests see it. No wrapper applies to this call: the operator has named the mirror's
 * bucket, and the mirror uses a guarded store and audits its own changes.
 */
export type MirrorService = {
  readonly askMirror: (message: MirrorMessage, options?: CallOptions) => Promise<unknown>;
};

export type MirrorClient = MirrorSettings & MirrorService;

/** Calls the main thread on behalf of a request to the mirror's bucket. */
export async function askMirror<Verb extends keyof MirrorCalls>(
  { mirror, bucket }: { readonly mirror: MirrorService | undefined; readonly bucket: HubBucket },
  verb: Verb,
  request: Parameters<MirrorCalls[Verb]>[0],
  purpose: Purpose = 'read',
): Promise<ReturnType<MirrorCalls[Verb]>> {
  const { signal, requester, origin } = bucket.options;
  const message = { verb, request, purpose, cause: { requester, origin } } as MirrorMessage;
  return (await present(mirror, 'the mirror').askMirror(message, { signal })) as ReturnType<MirrorCalls[Verb]>;
}

/** The user metadata of a file names the fetch that has stored it. The parts of that fetch have the same metadata. */
export const fetchMetadata = 'hub-fetch';

/** Whether the mirror may change the repository. That is not so for a local one, or one that is being deleted. */
export function isMirror({ document }: Repository): boolean {
  return document.upstream !== undefined && document.isDeleted !== true;
}

/** Whether the operator allows to fetch the repository. */
export function isAllowed({ repositories }: MirrorSettings, { type, id }: RepositoryName): boolean {
  const name = type === 'models' ? id : `${type}/${id}`;
  // Harmless pattern: The option allows at most one `*` between two slashes.
  const toRegExp = (pattern: string) => new RegExp(`^${pattern.split('*').map(escapeDots).join('[^/]*')}$`, 'i');
  return repositories.length === 0 || repositories.some((pattern) => toRegExp(pattern).test(name));
}

/** Whether the operator lets the mirror fetch any kernel in the namespace. */
export function isPublisherAllowed(settings: MirrorSettings, namespace: string): boolean {
  const repositories = settings.repositories.map((pattern) => pattern.replace(/\/[^/]+$/, '/*'));
  return isAllowed({ ...settings, repositories }, { type: 'kernels', id: `${namespace}/any` });
}

/** The dot is the only character in a pattern that has a meaning in a regular expression. */
function escapeDots(text: string): string {
  return text.replaceAll('.', '\\.');
}
