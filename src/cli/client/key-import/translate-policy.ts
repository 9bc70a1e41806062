/**
 * Translates policies of MinIO into one that allows no more here than they did there. Where that cannot be exact, an
 * `Allow` is left out, a `Deny` is widened, and the result names the problem.
 */
import * as v from 'valibot';
import { parseKeyPolicy } from '../../../contracts/policy/policy.ts';
import { reasonOf } from '../../common/report-error.ts';
import { actionsFor, type Level, levelOf } from './minio-actions.ts';

const listOf = <Item>(item: v.GenericSchema<unknown, Item>) =>
  v.pipe(
    v.unknown(),
    v.transform((given) => [given ?? []].flat()),
    v.array(item),
  );
export const texts = v.optional(listOf(v.string()), []);
const values = listOf(v.pipe(v.union([v.string(), v.number(), v.boolean()]), v.transform(String)));

export const statementSchema = v.strictObject({
  Sid: v.optional(v.string()),
  Effect: v.picklist(['Allow', 'Deny']),
  Action: texts,
  NotAction: texts,
  Resource: texts,
  NotResource: texts,
  Condition: v.nullish(v.record(v.string(), v.record(v.string(), values)), {}),
});
const policySchema = v.object({ Statement: v.optional(listOf(statementSchema), []) });

type Given = v.InferOutput<typeof statementSchema>;
type Conditions = Given['Condition'];

type Statement = {
  readonly Effect: 'Allow' | 'Deny';
  readonly Action: readonly string[];
  readonly Resource?: readonly string[];
  readonly NotResource?: readonly string[];
  readonly Condition?: Conditions;
};

export type Translation = { readonly policy: string; readonly problems: readonly string[] };

type Holder = {
  /** The name of the user in MinIO. For a service account, that is its parent. */
  readonly user: string;
  readonly expiresAtMs?: number | undefined;
  /** Further policies, of which only the `Deny` statements count. */
  readonly onlyDenials?: ReadonlyMap<string, unknown>;
};

const arnPrefix = 'arn:aws:s3:::';
const denial: Statement = { Effect: 'Deny', Action: ['*'], Resource: ['*'] };
const documentOf = (Statement: readonly Statement[]) => JSON.stringify({ Version: '2012-10-17', Statement });

export const denyAll = documentOf([denial]);

/** `documents` maps what messages call a policy to its content. */
export function translatePolicies(documents: ReadonlyMap<string, unknown>, holder: Holder): Translation {
  const { user, expiresAtMs, onlyDenials = [] } = holder;
  const problems = new Set<string>();
  const statements = [...new Map([...onlyDenials, ...documents])].flatMap(([label, document]) => {
    const report = (problem: string) => problems.add(`${label} ${problem}`);
    const parsed = v.safeParse(policySchema, document);
    const counts = ({ Effect }: Given) => Effect === 'Deny' || documents.has(label);
    if (parsed.success)
      return parsed.output.Statement.filter(counts).flatMap((each) => translateStatement(each, user, report));
    report(document === undefined ? 'is not in the file' : `has an unknown form at ${v.getDotPath(parsed.issues[0])}`);
    return [denial];
  });
  if (expiresAtMs !== undefined) {
    const Condition = { DateGreaterThanEquals: { 'aws:CurrentTime': [new Date(expiresAtMs).toISOString()] } };
    statements.push({ ...denial, Condition });
  }
  const policy = statements.length === 0 ? denyAll : documentOf(merge(statements));
  try {
    parseKeyPolicy(policy);
    return { policy, problems: [...problems] };
  } catch (error) {
    return { policy: denyAll, problems: [...problems, `its policies cannot be combined: ${reasonOf(error)}`] };
  }
}

type Report = (problem: string) => void;

function translateStatement(given: Given, user: string, report: Report): Statement[] {
  const { Effect } = given;
  const isDeny = Effect === 'Deny';
  const foreign = given.Action.filter((action) => !/^(s3:|\*$)/.test(action)).toSorted();
  if (!isDeny && foreign.length > 0) report(`allows ${foreign.join(', ')}, but only rights to S3 are imported`);
  const named = actionsFor(given, isDeny);
  if (named.length === 0) return [];

  const patterns = patternsOf(given, user, report);
  const { conditions, isComplete } = conditionsOf(given, user, report);
  if (!isDeny && (patterns === undefined || !isComplete)) return [];
  const Condition = Object.keys(conditions).length === 0 ? {} : { Condition: conditions };
  // MinIO ignores the resources of a statement that has administrative actions.
  if (patterns === undefined || (isDeny && foreign.length > 0))
    return [{ Effect, Action: named, Resource: ['*'], ...Condition }];

  const isNegated = given.NotResource.length > 0;
  return [...Map.groupBy(named, levelOf)].flatMap(([level, Action]): Statement[] => {
    const matching = patterns.flatMap((pattern) => patternsAt(level, pattern, isDeny !== isNegated));
    const arns = sorted(matching.map((pattern) => arnPrefix + pattern));
    if (arns.length === 0) return isNegated ? [{ Effect, Action, Resource: ['*'], ...Condition }] : [];
    return [{ Effect, Action, ...(isNegated ? { NotResource: arns } : { Resource: arns }), ...Condition }];
  });
}

/** Returns the patterns of `Resource` or `NotResource` without their prefix, or undefined if one cannot be kept. */
function patternsOf({ Resource, NotResource }: Given, user: string, report: Report): string[] | undefined {
  if (Resource.length > 0 === NotResource.length > 0) {
    report('has a statement that needs either Resource or NotResource');
    return undefined;
  }
  const patterns = [...Resource, ...NotResource].map((arn) => {
    const pattern = arn.startsWith(arnPrefix) ? withUser(arn.slice(arnPrefix.length), user) : undefined;
    if (pattern === undefined && arn !== '*') report(`has the resource ${arn}`);
    return arn === '*' ? arn : pattern;
  });
  return patterns.every((pattern) => pattern !== undefined) ? patterns : undefined;
}

/**
 * Replaces the variables for the user's name. Returns undefined if the text has another variable, or a `?`, which in
 * MinIO can match the slash after a bucket or one byte of a character.
 */
function withUser(text: string, user: string): string | undefined {
  const result = user.includes('*') ? text : text.replaceAll(/\$\{aws:user(name|id)\}/g, () => user);
  return /\$\{|\?/.test(result) ? undefined : result;
}

/** Returns our patterns for what MinIO's pattern matches at this level. If `mayWiden`, they can match more. */
function patternsAt(level: Level, pattern: string, mayWiden: boolean): readonly string[] {
  if (level === 'object') {
    if (pattern.includes('*')) return [pattern];
    if (!pattern.includes('/')) return [];
    // MinIO also compares the name without a slash at its end.
    return mayWiden ? [pattern, `${pattern}/`] : [pattern];
  }
  // MinIO compares `BUCKET/` with the pattern. So `logs/*` matches the bucket `logs`, but `*-logs` matches no bucket.
  const bucket = /^([^/]+)\/\**$/.exec(pattern)?.[1] ?? /^([^/*]+|[^/]*\*)$/.exec(pattern)?.[1];
  if (bucket === undefined) return [];
  if (level === 'bucket') return [bucket];
  // A wildcard that is not at the end of the bucket's name could reach into the key.
  return mayWiden || !/\*[^*]/.test(bucket) ? [`${bucket}/*`] : [];
}

const textOperators = /^String(Not)?(Equals|EqualsIgnoreCase|Like)$/;

/** The condition keys that mean the same in both stores, with their operators. */
const sameConditions = new Map([
  ['aws:CurrentTime', /^Date(Less|Greater)Than(Equals)?$/],
  ['aws:SecureTransport', /^Bool$/],
  ['aws:SourceIp', /^(Not)?IpAddress$/],
  ['s3:delimiter', textOperators],
  ['s3:prefix', textOperators],
]);

/** Returns the conditions that can be kept. Without the others, a statement applies to more requests. */
function conditionsOf({ Condition }: Given, user: string, report: Report) {
  const conditions: Conditions = {};
  let isComplete = true;
  for (const [operator, keys] of Object.entries(Condition))
    for (const [key, given] of Object.entries(keys)) {
      const kept = given.flatMap((value) => withUser(value, user) ?? []);
      if (sameConditions.get(key)?.test(operator) && kept.length === given.length) {
        conditions[operator] = { ...conditions[operator], [key]: sorted(kept) };
      } else {
        report(`has the condition ${operator} ${key}`);
        isComplete = false;
      }
    }
  return { conditions, isComplete };
}

/**
 * Joins the statements that differ only in `Resource`, because the size of a policy is limited. The result is sorted,
 * so that a second export of the same policies gives the same text.
 */
function merge(statements: readonly Statement[]): Statement[] {
  const groups = Map.groupBy(statements, (statement) => JSON.stringify({ ...statement, Resource: undefined }));
  return sorted([...groups.keys()]).map((shared) => {
    const Resource = sorted(groups.get(shared)?.flatMap((statement) => statement.Resource ?? []) ?? []);
    return { ...(JSON.parse(shared) as Statement), ...(Resource.length > 0 && { Resource }) };
  });
}

function sorted(list: readonly string[]): string[] {
  return [...new Set(list)].toSorted();
}
