/**
 * Policies of buckets and of access keys. They are parsed strictly: an unsupported element is an error, because
 * ignoring it could grant or deny more than its author meant. Source: "Policies and permissions in Amazon S3", Amazon
 * S3 User Guide.
 */

import { utf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { parseJsonWithin } from '../../base/text/json.ts';
import { seeChangelog } from '../../base/text/spelling.ts';
import { type OperationName, operationNames, operations } from '../admin/operations.ts';
import { type Action, actions, emptyContext, type RequestContext, type Resource } from './action.ts';
import { findMisfit } from './applicability.ts';
import { type Condition, matchesPattern, parseCondition, substitute, variablesIn } from './conditions.ts';
import { isExistingTagKey } from './tag-keys.ts';
import { unsupportedActions } from './unsupported-actions.ts';

/** The actions of the admin API: one for each operation. Only the policies of access keys can name them. */
type AdminAction = `admin:${OperationName}`;

const adminActions: readonly AdminAction[] = operationNames.map((name) => `admin:${name}` as const);

/** In a policy, this name stands for all operations that change nothing, including those of later versions. */
const readOnlyGroup = 'admin:ReadOnly';

const readOnlyActions: readonly AdminAction[] = operationNames
  .filter((name) => !operations[name].changes)
  .map((name) => `admin:${name}` as const);

export type AnyAction = Action | AdminAction | 'sts:AssumeRole';

export type Statement = {
  readonly effect: 'Allow' | 'Deny';
  /** The ARNs of users and accounts, `users` for all users, or `*` for everybody. */
  readonly principals: readonly string[];
  /** The actions that the statement applies to, with wildcards expanded. */
  readonly actions: ReadonlySet<AnyAction>;
  /** Patterns for `bucket` or `bucket/key`. */
  readonly resources: readonly string[];
  /** If true, the statement applies to all resources except `resources`. */
  readonly isNotResource: boolean;
  readonly conditions: readonly Condition[];
};

export type Policy = { readonly statements: readonly Statement[] };

type AccessRequest = {
  readonly action: AnyAction;
  readonly resource: Resource;
  /** The ARN of the user; undefined for anonymous requests. */
  readonly principal: string | undefined;
  readonly context: RequestContext;
};

/** The size limit of a policy. Source: "Bucket policies", Amazon S3 User Guide. */
const maxPolicyBytes = 20 * 1024;
/** Each such pattern is compared with every action, without a pause. */
const maxWildcardActions = 256;
/** The language version of a policy that has no `Version` element. This version does not support variables. */
const defaultVersion = '2008-10-17';
const versions = ['2012-10-17', defaultVersion];
const arnPrefix = 'arn:aws:s3:::';
const principalArn = /^arn:aws:iam::\d{12}:(root|(user|role)\/[\w+=,.@-]{1,64})$/;

type Fields = Readonly<Record<string, unknown>>;

/**
 * Set `isStored` for a policy that is already in use. Unknown actions of the admin API, and actions that do not fit
 * their statement, are then tolerated, because a newer node may have written them.
 */
type ParseOptions = { readonly isStored?: boolean };

/** Parses the policy of `bucket`. Throws `request.invalid` with the detail `what: policy`. */
export function parsePolicy(text: string, bucket: string, options: ParseOptions = {}): Policy {
  return parseDocument(text, options, (statement) => ({
    principals: principalsOf(statement.Principal),
    adminActions: [],
    checkResource: (pattern, arn) => {
      if (pattern === bucket || pattern.startsWith(`${bucket}/`)) return;
      throw malformed(`Resource ${arn} must be ${arnPrefix}${bucket} or begin with ${arnPrefix}${bucket}/`);
    },
    checkFit: options.isStored ? undefined : (parsed) => checkFit(statement, parsed, bucket),
  }));
}

/** A pattern of actions needs only one action that fits. Actions that the store lacks are not judged. */
function checkFit(statement: Fields, parsed: Statement, bucket: string): void {
  const groups =
    statement.Action === undefined
      ? [{ name: 'NotAction', named: [...parsed.actions] }]
      : [...new Set(texts(statement.Action, 'Action'))].map((each) => ({
          name: `Action ${each}`,
          named: actions.filter(matcherOf(each)),
        }));
  for (const { name, named } of groups) {
    const misfit = named.length === 0 ? undefined : findMisfit(named, parsed, bucket);
    if (misfit !== undefined) throw malformed(`${name} ${misfit}`);
  }
}

/** Parses the policy of an access key, which has no `Principal`. Throws as `parsePolicy` does. */
export function parseKeyPolicy(text: string, options: ParseOptions = {}): Policy {
  return parseDocument(text, options, (statement) => {
    if (statement.Principal !== undefined) throw malformed('the policy of an access key has no Principal');
    return { principals: ['*'], adminActions, checkResource: () => undefined };
  });
}

type Scope = {
  readonly principals: readonly string[];
  /** The actions of the admin API that the policy can name. */
  readonly adminActions: readonly AdminAction[];
  readonly checkResource: (pattern: string, arn: string) => void;
  readonly checkFit?: ((statement: Statement) => void) | undefined;
};

/** Throws the error of a malformed policy if a document of this many bytes is too large. */
export function checkPolicySize(bytes: number): void {
  if (bytes > maxPolicyBytes) throw malformed(`it is larger than ${maxPolicyBytes} bytes`);
}

function parseDocument(text: string, { isStored }: ParseOptions, scopeOf: (statement: Fields) => Scope): Policy {
  checkPolicySize(utf8(text).byteLength);
  const document = fields(parseJson(text), 'the policy');
  rejectRepeatedNames(text);
  rejectOthers(document, ['Version', 'Id', 'Statement']);
  const { Version: version = defaultVersion } = document;
  if (!versions.includes(version as string)) throw malformed(`Version must be ${versions.join(' or ')}`);
  const statements = listOf(document.Statement).map((each) => fields(each, 'a Statement'));
  if (statements.length === 0) throw malformed('it needs a Statement');
  const named = statements.flatMap((each) => listOf(each.Action ?? each.NotAction));
  const patterns = named.filter((each) => typeof each === 'string' && /[*?]/.test(each) && !otherAction.test(each));
  if (!isStored && patterns.length > maxWildcardActions)
    throw malformed(`more than ${maxWildcardActions} of its actions have a wildcard; use fewer, or list their names`);
  const hasVariables = version !== defaultVersion;
  return { statements: statements.flatMap((each) => parseStatement(each, scopeOf(each), { hasVariables, isStored })) };
}

const elements = ['Sid', 'Effect', 'Principal', 'Action', 'NotAction', 'Resource', 'NotResource', 'Condition'];

type Dialect = { readonly hasVariables: boolean; readonly isStored: boolean | undefined };

/** Returns nothing for an `Allow` that concerns only other services. */
function parseStatement(given: Fields, scope: Scope, { hasVariables, isStored }: Dialect): Statement[] {
  rejectOthers(given, elements);
  const statement = withoutOtherServices(given);
  if (statement === undefined) return [];
  const { Effect: effect } = statement;
  if (effect !== 'Allow' && effect !== 'Deny') throw malformed('Effect must be Allow or Deny');
  const isNotResource = oneOf(statement, 'Resource', 'NotResource') === 'NotResource';
  const resourceName = isNotResource ? 'NotResource' : 'Resource';
  const toPattern = hasVariables ? withKnownVariables : withoutVariables;
  const parsed: Statement = {
    effect,
    principals: scope.principals,
    actions: actionsOf(statement, scope, isStored),
    resources: texts(statement[resourceName], resourceName).map((arn) => resourcePattern(toPattern(arn), scope)),
    isNotResource,
    conditions: parseConditions(statement.Condition, toPattern),
  };
  scope.checkFit?.(parsed);
  return [parsed];
}

const otherAction = /^(?!s3:|admin:)[a-z\d-]+:/i;
const otherResource = /^arn:[\w-]+:(?!s3:)[a-z\d-]+:/;

/**
 * Removes the actions and resources of other services, such as `kms:Decrypt`, from an `Allow`. That cannot grant more.
 * A `Deny`, `NotAction` and `NotResource` keep them and are refused, because a misspelled service would open access.
 */
function withoutOtherServices(statement: Fields): Fields | undefined {
  if (statement.Effect !== 'Allow' || oneOf(statement, 'Action', 'NotAction') !== 'Action') return statement;
  const named = texts(statement.Action, 'Action');
  const Action = named.filter((pattern) => !otherAction.test(pattern));
  if (Action.length === 0) return undefined;
  if (oneOf(statement, 'Resource', 'NotResource') !== 'Resource') return { ...statement, Action };
  const Resource = texts(statement.Resource, 'Resource').filter((arn) => !otherResource.test(arn));
  // Actions of S3 without any resource of S3 are a mistake, which is reported later.
  return Resource.length === 0 ? { ...statement, Action } : { ...statement, Action, Resource };
}

/** Returns the name of whichever of the two elements the statement has. Throws if the statement has both. */
function oneOf(statement: Fields, name: string, other: string): string {
  if (statement[name] !== undefined && statement[other] !== undefined)
    throw malformed(`a Statement has ${name} or ${other}, not both`);
  return statement[other] === undefined ? name : other;
}

function principalsOf(principal: unknown): readonly string[] {
  const isNamed = typeof principal === 'object' && principal !== null && Object.keys(principal).join() === 'AWS';
  const named = listOf(isNamed ? (principal as Fields).AWS : principal).map((each) =>
    typeof each === 'string' ? each.replace(/^\d{12}$/, 'arn:aws:iam::$&:root') : '',
  );
  if (named.length > 0 && named.every((each) => each === '*' || (isNamed && principalArn.test(each)))) return named;
  throw malformed(
    'Principal must be "*", {"AWS": "arn:aws:iam::ACCOUNT:user/NAME"} with the name of an access key, ' +
      'the same with role/NAME, or {"AWS": "arn:aws:iam::ACCOUNT:root"}',
  );
}

/**
 * A statement allows actions of the admin API only with patterns that begin with `admin:`. So a policy that was written
 * for S3, with `*` or `NotAction`, makes no administrator. In a `Deny`, both forms do cover the admin API, and also
 * `sts:AssumeRole`.
 */
function actionsOf(statement: Fields, scope: Scope, isStored = false): ReadonlySet<AnyAction> {
  const name = oneOf(statement, 'Action', 'NotAction');
  const ofKeys = scope.adminActions.length === 0 ? [] : [...scope.adminActions, 'sts:AssumeRole' as const];
  const implied: readonly AnyAction[] = statement.Effect === 'Deny' ? [...actions, ...ofKeys] : actions;
  const named = new Set(
    [...new Set(texts(statement[name], name))].flatMap((pattern) =>
      /^admin:/i.test(pattern) ? expandAdminAction(pattern, scope, isStored) : expandAction(pattern, implied),
    ),
  );
  return name === 'Action' ? named : new Set(implied).difference(named);
}

/** A pattern that matches no action of Amazon S3 is misspelled, and so an error. */
function expandAction(pattern: string, known: readonly AnyAction[]): readonly AnyAction[] {
  const named = known.filter(matcherOf(pattern));
  if (named.length > 0 || unsupportedActions.some(matcherOf(pattern))) return named;
  throw malformed(`Action ${pattern} matches no action of S3`);
}

function expandAdminAction(pattern: string, scope: Scope, isStored: boolean): readonly AnyAction[] {
  if (scope.adminActions.length === 0) throw malformed(`Action ${pattern} belongs in the policy of an access key`);
  if (pattern.toLowerCase() === readOnlyGroup.toLowerCase()) return readOnlyActions;
  const named = scope.adminActions.filter(matcherOf(pattern));
  if (named.length > 0 || isStored) return named;
  throw malformed(`Action ${pattern} matches no operation of the admin API. ${seeChangelog}`);
}

/** The names of actions are not case-sensitive. */
function matcherOf(pattern: string): (action: string) => boolean {
  const lower = pattern.toLowerCase();
  return (action) => matchesPattern(lower, action.toLowerCase(), emptyContext);
}

function resourcePattern(arn: string, { checkResource }: Scope): string {
  const pattern = arn === '*' ? arn : arn.slice(arnPrefix.length);
  if (arn !== '*' && !arn.startsWith(arnPrefix)) throw malformed(`Resource ${arn} must begin with ${arnPrefix}`);
  checkResource(pattern, arn);
  return pattern;
}

function withKnownVariables(text: string): string {
  const known = variablesIn(text);
  if (known.length === text.split('${').length - 1 && !known.includes(undefined)) return text;
  throw malformed(`${text}: this variable is not supported`);
}

/** Escapes what looks like a variable, so that it is compared as plain text. */
function withoutVariables(text: string): string {
  return text.replaceAll('${', () => `\${$}{`);
}

function parseConditions(value: unknown, toPattern: (text: string) => string): readonly Condition[] {
  if (value === undefined) return [];
  return Object.entries(fields(value, 'Condition')).flatMap(([operator, keys]) =>
    Object.entries(fields(keys, `Condition ${operator}`)).map(([key, given]) => {
      const values = listOf(given).map((each) => (typeof each === 'string' ? each : JSON.stringify(each)));
      if (values.length === 0) throw malformed(`Condition ${operator} ${key} needs a value`);
      const isText = /String|Arn/.test(operator);
      return parseCondition(operator, { key, values: isText ? values.map(toPattern) : values }, malformed);
    }),
  );
}

/** Evaluates the policy for a request. `Deny` overrides `Allow`. Returns undefined if no statement applies. */
export function effectOf(policy: Policy, request: AccessRequest): Statement['effect'] | undefined {
  const { bucket, key } = request.resource;
  const text = key === undefined ? (bucket ?? '') : `${bucket}/${key}`;
  const effects = policy.statements
    .filter((statement) => applies(statement, request, text))
    .map(({ effect }) => effect);
  return effects.includes('Deny') ? 'Deny' : effects[0];
}

/** Whether the statements whose conditions hold allow every action of the admin API on `*`, and deny nothing at all. */
export function allowsAllAdministration({ statements }: Policy, context: RequestContext): boolean {
  context.steps?.spend(stepsPerStatement * statements.length);
  const applying = statements.filter(({ conditions, effect }) =>
    conditions.every(({ holds }) => holds(context, effect)),
  );
  if (applying.some(({ effect }) => effect === 'Deny')) return false;
  const general = applying.filter(({ resources, isNotResource }) => !isNotResource && resources.includes('*'));
  return adminActions.every((action) => general.some((statement) => statement.actions.has(action)));
}

export function testsExistingTags(policy: Policy | undefined): boolean {
  return policy?.statements.some(({ conditions }) => conditions.some(({ key }) => isExistingTagKey(key))) === true;
}

/** Whether the policy could allow the action on any object of the bucket. */
export function couldAllow({ statements }: Policy, request: AccessRequest) {
  const { bucket = '' } = request.resource;
  return statements.some(
    (statement) =>
      statement.effect === 'Allow' &&
      concerns(statement, request) &&
      (statement.isNotResource || statement.resources.some((pattern) => couldMatchObject(pattern, `${bucket}/`))),
  );
}

/**
 * Whether the pattern could match a name with this prefix, judging by its text up to the first wildcard or variable.
 */
function couldMatchObject(pattern: string, prefix: string): boolean {
  const [start = ''] = pattern.split(/[*?]|\$\{/, 1);
  return start.startsWith(prefix) || (start !== pattern && prefix.startsWith(start));
}

const stepsPerStatement = 20;

/** Whether the statement names the action and the sender. */
function concerns(statement: Statement, { action, principal, context }: AccessRequest): boolean {
  context.steps?.spend(stepsPerStatement + 4 * statement.principals.length);
  return statement.actions.has(action) && includesPrincipal(statement, principal);
}

/** `text` is the request's resource, as `bucket` or `bucket/key`. */
function applies(statement: Statement, request: AccessRequest, text: string): boolean {
  if (!concerns(statement, request)) return false;
  const { context } = request;
  const isNamed = statement.resources.some((pattern) => matchesPattern(pattern, text, context));
  if (statement.effect === 'Allow' && statement.isNotResource && hasUnknownVariable(statement, context)) return false;
  // While a condition is undecided, the request is refused only if no body could make it allowed.
  const isMet = ({ holds }: Condition) => holds(context, statement.effect) ?? statement.effect === 'Allow';
  return isNamed !== statement.isNotResource && statement.conditions.every(isMet);
}

/**
 * Whether a resource pattern uses a variable that the request lacks, such as `${aws:username}` in an anonymous request.
 * Such a pattern matches nothing, so in `NotResource` it would exclude nothing.
 */
function hasUnknownVariable({ resources }: Statement, context: RequestContext): boolean {
  return resources.some((pattern) => substitute(pattern, context) === undefined);
}

/**
 * A `Deny` that names the account applies to all of its keys. An `Allow` that names the account leaves the decision to
 * the policies of the keys. Source: "AWS JSON policy elements: Principal", AWS IAM User Guide.
 */
function includesPrincipal({ principals, effect }: Statement, principal: string | undefined): boolean {
  if (principals.includes('*')) return true;
  if (principal === undefined) return false;
  if (principals.includes(principal) || principals.includes('users')) return true;
  return effect === 'Deny' && principals.includes(principal.replace(/:(user|role)\/.*/s, ':root'));
}

function parseJson(text: string): unknown {
  try {
    return parseJsonWithin(text, { maxDepth: 32, maxValues: maxPolicyBytes });
  } catch (cause) {
    throw malformed(`it is not valid JSON: ${(cause as Error).message}`);
  }
}

/**
 * Rejects duplicate keys in an object. `JSON.parse` ignores all but the last of them, which could silently drop a
 * condition. `json` must be valid JSON.
 */
function rejectRepeatedNames(json: string): void {
  const openObjects: Set<string>[] = [];
  for (const [token, text = '', colon] of json.matchAll(/("(?:[^"\\]|\\.)*"?)\s*(:)?|[{}]/g)) {
    if (token === '{') openObjects.push(new Set());
    if (token === '}') openObjects.pop();
    if (colon === undefined) continue;
    const name = JSON.parse(text) as string;
    const names = openObjects.at(-1);
    if (names?.has(name)) throw malformed(`${name} appears twice in the same object; merge the two into one`);
    names?.add(name);
  }
}

function fields(value: unknown, what: string): Fields {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) throw malformed(`${what} must be an object`);
  return value as Fields;
}

function rejectOthers(value: Fields, names: readonly string[]): void {
  const other = Object.keys(value).find((name) => !names.includes(name));
  if (other !== undefined) throw malformed(`${other} is not supported; supported: ${names.join(', ')}`);
}

function texts(value: unknown, name: string): readonly string[] {
  const list = listOf(value);
  if (list.length === 0 || !list.every((each) => typeof each === 'string'))
    throw malformed(`${name} must be a string or a list of strings`);
  return list;
}

function listOf(value: unknown): readonly unknown[] {
  if (value === undefined) return [];
  return Array.isArray(value) ? value : [value];
}

function malformed(reason: string): CopysetError {
  return new CopysetError('request.invalid', `The policy is not valid: ${reason}`, { details: { what: 'policy' } });
}
