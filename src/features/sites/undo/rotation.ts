/**
 * Recognizes the routine deletes of checkpoint rules. A run that keeps three checkpoints shrinks by a quarter after
 * each save, which would count as a mass deletion. The log does not say who has deleted a file, so a replica looks at
 * the run.
 */
import type { CheckpointRule } from '../../../base/checkpoints/contract.ts';
import { matchKey, type PatternMatch, parsePattern } from '../../../base/checkpoints/pattern.ts';
import { findCurrent } from '../../../store/catalog/find-version.ts';
import { listKeys } from '../../../store/catalog/listing.ts';
import type { LinkRun } from '../link/link-run.ts';

/** Only one page is listed. If it misses the successors, as after very many delete markers, the delete counts. */
const maxListed = 100;

/** Returns a function that says whether the delete of a key is routine. It remembers its answers, for one commit. */
export function rotationCheck(run: LinkRun): (key: string) => Promise<boolean> {
  const rules = (run.bucket.checkpointRules ?? []).map((rule) => ({ rule, pattern: parsePattern(rule.pattern) }));
  const answers = new Map<string, boolean>();
  return async (key) => {
    const matches = rules.flatMap(({ rule, pattern }) => {
      const match = matchKey(pattern, key);
      return match === undefined ? [] : { rule, match };
    });
    const [only] = matches;
    if (only === undefined || matches.length > 1) return false;
    const answer = answers.get(only.match.path) ?? (await isNextToGo(run, only.rule, only.match));
    answers.set(only.match.path, answer);
    return answer;
  };
}

/**
 * Whether between `keep` and twice `keep` higher steps have their last files. With fewer, the rule would keep the
 * checkpoint. With more, a backlog is being deleted, perhaps by a wrong rule.
 */
async function isNextToGo({ parts, bucket, call }: LinkRun, rule: CheckpointRule, { path, step }: PatternMatch) {
  const { keep, every, lastFile = '' } = rule;
  if (keep === undefined || (every !== undefined && step % every === 0)) return false;
  const { kv } = parts.context;
  const pattern = parsePattern(rule.pattern);
  const prefix = [...path.split('/', pattern.folders.length), pattern.namePrefix].join('/');
  const page = await listKeys(kv, bucket, { prefix, delimiter: '/', after: '', limit: maxListed }, call);
  const paths = [...page.commonPrefixes, ...page.versions.map(({ key }) => key)];
  let successors = 0;
  for (const higher of paths.filter((each) => (matchKey(pattern, each)?.step ?? 0) > step)) {
    const { current } = await findCurrent(kv, bucket, `${higher}${lastFile}`, call);
    if (current?.record.isDeleteMarker === false && ++successors > 2 * keep) return false;
  }
  return successors >= keep;
}
