/** Asks the upstream for the branches, the tags and the commits of a repository. */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { CommitInfo, Refs } from '../../../clients/hub/answers.ts';
import type { HubClient } from '../../../clients/hub/hub-client.ts';
import { maxDocumentBytes } from '../../../contracts/hub/documents.ts';
import type { RepositoryName } from '../../../contracts/hub/layout.ts';
import { hubError } from '../errors.ts';

export type PastCommit = CommitInfo & { readonly parent?: string | undefined };

export type History = Refs & {
  /** The newest commit of `main` comes first. */
  readonly commits: readonly PastCommit[];
  /** The refs as the upstream lists them. They show later whether somebody has pushed. */
  readonly listed: Refs;
};

export type HistoryRequest = { readonly name: RepositoryName; readonly depth?: number | undefined };

const maxRefs = 1000;
const maxCommits = 10_000;

/**
 * Reads at most `depth` commits of each ref. The Hub API names no parents, so the parent of a commit is the one that it
 * lists next. Rejects with status 413 if the history exceeds a limit.
 */
export async function readHistory(
  client: HubClient,
  { name, depth = Number.POSITIVE_INFINITY }: HistoryRequest,
  options: CallOptions,
): Promise<History> {
  const listed = await client.listRefs(name, options);
  if (Math.max(listed.branches.length, listed.tags.length) > maxRefs)
    throw hubError('TooLarge', `${name.id} has more than ${maxRefs} branches or tags. Delete some in the upstream hub`);
  const commits = new Map<string, PastCommit>();
  let textLength = 0;
  const add = (commit: PastCommit): void => {
    if (commits.has(commit.id)) return;
    commits.set(commit.id, commit);
    textLength += commit.title.length + (commit.description?.length ?? 0);
    if (commits.size > maxCommits || textLength > maxDocumentBytes)
      throw hubError('TooLarge', `The history of ${name.id} is too long. Import its newest commits with --depth`);
  };
  const follow = async (head: string): Promise<void> => {
    if (commits.has(head) && depth === Number.POSITIVE_INFINITY) return;
    let child: CommitInfo | undefined;
    let count = 0;
    for await (const commit of client.listCommits(name, head, options)) {
      if (child !== undefined) add({ ...child, parent: commit.id });
      child = commit;
      if (++count > depth) break;
    }
    if (child !== undefined && count <= depth) add(child);
    if (!commits.has(head))
      throw hubError('UpstreamFailed', `The upstream hub lists a history without its head ${head}`);
  };
  const branches = listed.branches.toSorted((left, right) => +(right.name === 'main') - +(left.name === 'main'));
  for (const { commit } of branches) await follow(commit);
  const tags: Refs['tags'] = [];
  for (const tag of listed.tags) {
    // In Git, the target of a tag with a message is not a commit. The description of the tag names the commit, as
    // `test_create_tag_on_main` in huggingface_hub checks against the Hub.
    const revision = branches.some((branch) => branch.name === tag.name) ? `refs/tags/${tag.name}` : tag.name;
    const { commit } = commits.has(tag.commit) ? tag : await client.describe(name, revision, options);
    await follow(commit);
    tags.push({ ...tag, commit });
  }
  return { branches, tags, commits: [...commits.values()], listed };
}
