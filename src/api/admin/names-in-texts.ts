/**
 * Hides the names of objects in the sentences of a reply, such as problems, errors and the findings of jobs. It relies
 * on one rule: a sentence names an object only as `s3://BUCKET/KEY`.
 */
import type { Finding, JobKind, JobProgress } from '../../base/jobs/job-progress.ts';
import { getOrCreate } from '../../base/memoize.ts';
import type { KeptVersions } from '../../clients/admin/undo-service.ts';

export const hidden = '(hidden)';

/** Resolves with whether the viewer may list the whole bucket, or with undefined if there is no such bucket. */
type MayList = (bucket: string) => Promise<boolean | undefined>;

/** These fields have the location of a volume, a target or a backup, which can also begin with `s3://`. */
const locations = ['path', 'url'];
/** The findings of all other jobs can be the keys of objects. */
const jobsWithoutObjects: readonly JobKind[] = ['scrub', 'journal-scrub', 'catalog-verify', 'catalog-rebuild'];

/** Returns a copy of a JSON value. */
export function withoutNamesInTexts(reply: unknown, ask: MayList): Promise<unknown> {
  const answers = new Map<string, ReturnType<MayList>>();
  return visit(reply, (bucket) => getOrCreate(answers, bucket, () => ask(bucket)));
}

async function visit(value: unknown, mayList: MayList): Promise<unknown> {
  if (typeof value === 'string') return shortened(value, mayList);
  if (Array.isArray(value)) return Promise.all(value.map((item) => visit(item, mayList)));
  if (typeof value !== 'object' || value === null) return value;
  const fields = Object.entries({ ...value, ...(await hiddenFields(value, mayList)) }).map(async ([name, field]) => [
    name,
    locations.includes(name) ? field : await visit(field, mayList),
  ]);
  return Object.fromEntries(await Promise.all(fields));
}

async function hiddenFields(value: Partial<JobProgress & KeptVersions>, mayList: MayList): Promise<object> {
  const { bucket, massDeletion, kind, findings } = value;
  if (massDeletion !== undefined && (await mayList(bucket ?? '')) !== true)
    return { massDeletion: { ...massDeletion, prefix: hidden } };
  if (findings === undefined || jobsWithoutObjects.some((each) => each === kind)) return {};
  const show = async (finding: Finding): Promise<Finding> => {
    const [, named] = /^s3:\/\/([a-z0-9.-]+)/.exec(finding.where) ?? [];
    if (named !== undefined && (await mayList(named)) === true) return finding;
    return { where: hidden, problem: 'only a full administrator can see this finding' };
  };
  return { findings: await Promise.all(findings.map(show)) };
}

/** A key can contain any character, so nothing says where it ends. The rest of the text is hidden with it. */
async function shortened(text: string, mayList: MayList): Promise<string> {
  for (const { 0: start, 1: bucket = '', index } of text.matchAll(/s3:\/\/([a-z0-9.-]+)\//g))
    if ((await mayList(bucket)) === false)
      return `${text.slice(0, index + start.length)}… (the rest needs s3:ListBucket for the whole bucket)`;
  return text;
}
