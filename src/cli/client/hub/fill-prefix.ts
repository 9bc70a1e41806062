/** Makes the server fill the prefix of a large revision, for `copyset hub path`. */
import { systemClock } from '../../../base/clock.ts';
import { CopysetError, type ErrorCode } from '../../../base/errors.ts';
import type { CommandContext } from '../../../clients/terminal/command.ts';
import { type BucketReader, readCommitDocument, type StoredRepository } from '../../../contracts/hub/browse.ts';
import { type Commit, hasPrefix } from '../../../contracts/hub/documents.ts';
import { withHint } from '../../common/report-error.ts';
import type { Call } from '../options/table.ts';
import { connectHub, type HubOptionName } from './connect-hub.ts';
import { parseRevisionName } from './hub-location.ts';

const pauseMs = 250;
const maxWaitMs = 600_000;

type Revision = { readonly reader: BucketReader; readonly repository: StoredRepository; readonly commit: Commit };

/**
 * Resolves with the id of a commit when the site or the edge of `reader` has its prefix. That commit is newer than
 * `commit` if the branch has moved at the bucket's home. Rejects with `timeout` if the prefix takes ten minutes longer
 * than at the home, and with `not_found` if `commit` is pruned.
 */
export async function fillPrefix(
  call: Call<HubOptionName>,
  context: CommandContext,
  { reader, repository, commit }: Revision,
): Promise<string> {
  await using hub = await connectHub(call, context);
  // A key that only reads may ask only for a head, and a site that lags does not know which commit that is.
  const revision = encodeURIComponent(parseRevisionName(call.args[0] ?? '').revision ?? 'main');
  const reply = await hub
    .send('POST', `/api/${repository.type}/${repository.id}/fill-prefix/${revision}`)
    .catch(explain);
  const { commit: id } = JSON.parse(reply) as { readonly commit: string };
  // Changes reach other sites and edges in order, so the mark in the document arrives after all files.
  for (let waitedMs = 0; waitedMs < maxWaitMs; waitedMs += pauseMs) {
    const document = await readCommitDocument(reader, repository, id);
    if (document === undefined && id === commit.id)
      throw new CopysetError('not_found', `commit ${id} has just been pruned or moved`);
    if (document !== undefined && hasPrefix(document)) return id;
    await systemClock.sleep(pauseMs);
  }
  const problem = new CopysetError('timeout', "the prefix is complete at the bucket's home, but has not arrived here");
  throw withHint(problem, 'run the command again when `copyset status` shows that this site or edge has caught up');
}

const remedies: Partial<Record<ErrorCode, string>> = {
  'access.denied': 'use a tag, or run this command once with a key that may commit',
  not_serving:
    'use a tag, or read the files with `hf download`, or run this command again when the home answers. ' +
    'If the home is lost, `copyset failover` takes over from it',
};

function explain(error: unknown): never {
  const remedy = error instanceof CopysetError ? remedies[error.code] : undefined;
  if (remedy === undefined) throw error;
  const need = "a large revision gets its prefix at the bucket's home, when it is tagged or first asked for";
  throw withHint(error as CopysetError, `${need}; ${remedy}`);
}
