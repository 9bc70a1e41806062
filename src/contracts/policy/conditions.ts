/**
 * The `Condition` element of a policy, and wildcard matching for policies. All operators must match. For each key, one
 * of the values must match, or none if the operator is negated. Source: "IAM JSON policy elements: Condition
 * operators", AWS IAM User Guide.
 */

import { ipRange } from '../../base/net/ip-range.ts';
import { parseIsoTime } from '../../base/text/iso-time.ts';
import { type ContextKey, contextKeyOf, type RequestContext, unread } from './action.ts';
import { isTagKey } from './tag-keys.ts';

export type Condition = {
  readonly key: ContextKey;
  /** Whether the operator ends with `IfExists`. */
  readonly isOptional?: boolean;
  /**
   * Returns undefined if the result depends on the request's body, and that has not been read. If a request may come
   * from several addresses, the condition of a `Deny` must hold for one of them, and any other for all.
   */
  readonly holds: (context: RequestContext, effect?: 'Allow' | 'Deny') => boolean | undefined;
};

/** Prepares the comparison with one value of the policy. Undefined if the value is not valid for the operator. */
type Comparison = (wanted: string) => ((given: string, context: RequestContext) => boolean) | undefined;

/** Each comparison and each variable costs this many steps, in addition to its characters. */
const stepsPerCall = 10;
/** The engine finds a single character much faster than a loop compares characters. */
const searchedPerStep = 16;
/** The measured cost of parsing the request's value, which each comparison does. */
const stepsToParse = { Numeric: 15, Date: 40, IpAddress: 200 };
/** Changing the case of a text that is not ASCII costs this much for each character. */
const stepsPerUnicodeCase = 8;

const comparisons: Readonly<Record<string, Comparison>> = {
  StringEquals: (wanted) => (given, context) => substitute(wanted, context) === given,
  StringEqualsIgnoreCase: (wanted) => (given, context) => {
    const text = substitute(wanted, context);
    return text !== undefined && lowerCase(text, context) === lowerCase(given, context);
  },
  StringLike: (wanted) => (given, context) => matchesPattern(wanted, given, context),
  ArnEquals: arnLike,
  ArnLike: arnLike,
  Bool: (wanted) => {
    const value = wanted.toLowerCase();
    if (value !== 'true' && value !== 'false') return undefined;
    return (given, context) => lowerCase(given, context) === value;
  },
  IpAddress: (wanted) => {
    const contains = ipRange(wanted);
    if (contains === undefined) return undefined;
    return (given, context) => {
      context.steps?.spend(stepsToParse.IpAddress);
      return contains(given);
    };
  },
  ...ordered('Numeric', numberOf),
  ...ordered('Date', dateOf),
};

const negated: Readonly<Record<string, string>> = {
  StringNotEquals: 'StringEquals',
  StringNotEqualsIgnoreCase: 'StringEqualsIgnoreCase',
  StringNotLike: 'StringLike',
  ArnNotEquals: 'ArnEquals',
  ArnNotLike: 'ArnLike',
  NotIpAddress: 'IpAddress',
  NumericNotEquals: 'NumericEquals',
  DateNotEquals: 'DateEquals',
};

function lowerCase(text: string, { steps }: RequestContext): string {
  if (/[\u0080-\uffff]/.test(text)) steps?.spend(2 * stepsPerCall + stepsPerUnicodeCase * text.length);
  return text.toLowerCase();
}

function ordered(kind: 'Numeric' | 'Date', parse: (text: string) => number | undefined): Record<string, Comparison> {
  const compare =
    (holds: (given: number, wanted: number) => boolean): Comparison =>
    (text) => {
      const wanted = parse(text);
      if (wanted === undefined) return undefined;
      return (value, context) => {
        context.steps?.spend(stepsToParse[kind]);
        const given = parse(value);
        return given !== undefined && holds(given, wanted);
      };
    };
  return {
    [`${kind}Equals`]: compare((given, wanted) => given === wanted),
    [`${kind}LessThan`]: compare((given, wanted) => given < wanted),
    [`${kind}LessThanEquals`]: compare((given, wanted) => given <= wanted),
    [`${kind}GreaterThan`]: compare((given, wanted) => given > wanted),
    [`${kind}GreaterThanEquals`]: compare((given, wanted) => given >= wanted),
  };
}

function numberOf(text: string): number | undefined {
  return /^-?\d+(\.\d+)?$/.test(text) ? Number(text) : undefined;
}

/** Parses an ISO 8601 date, or a number of seconds since 1970, into milliseconds since 1970. */
function dateOf(text: string): number | undefined {
  if (/^\d+$/.test(text)) return Number(text) * 1000;
  // Stored policies may have other forms that `Date.parse` accepts, and they must stay valid.
  const atMs =
    parseIsoTime(text.replace(' ', 'T'))?.atMs ?? (/^\d{4}-\d\d-\d\d/.test(text) ? Date.parse(text) : Number.NaN);
  return Number.isNaN(atMs) ? undefined : atMs;
}

/** Matches each of the six parts of an ARN separately, so that `*` does not cross a colon. */
function arnLike(wanted: string): ReturnType<Comparison> {
  const patterns = arnParts(wanted);
  if (patterns.length !== 6) return undefined;
  return (given, context) => {
    context.steps?.spend(stepsPerCall * given.length);
    const parts = arnParts(given);
    return parts.length === 6 && patterns.every((each, at) => matchesPattern(each, parts[at] as string, context));
  };
}

/** Splits an ARN at its colons, except for the colon in a variable such as `${aws:PrincipalAccount}`. */
function arnParts(arn: string): readonly string[] {
  const parts = arn.split(/(?<!\$\{\w{1,3}):/);
  return parts.length < 6 ? parts : [...parts.slice(0, 5), parts.slice(5).join(':')];
}

/** `refuse` creates the error for a condition that is not valid. */
export function parseCondition(
  operator: string,
  { key: name, values }: { readonly key: string; readonly values: readonly string[] },
  refuse: (reason: string) => Error,
): Condition {
  const key = contextKeyOf(name);
  if (key === undefined) throw refuse(`Condition key ${name} is not supported`);
  const [, set, rest = ''] = /^(?:(ForAllValues|ForAnyValue):)?(.*)$/.exec(operator) ?? [];
  if (rest === 'Null') return nullCondition(key, values, refuse);
  const isOptional = rest.endsWith('IfExists');
  const plain = isOptional ? rest.slice(0, -'IfExists'.length) : rest;
  const isNegated = Object.hasOwn(negated, plain);
  const positive = isNegated ? (negated[plain] as string) : plain;
  if (!Object.hasOwn(comparisons, positive)) throw refuse(`Condition operator ${operator} is not supported`);
  const tests = values.map((value) => {
    const compare = comparisons[positive]?.(key === 's3:x-amz-copy-source' ? withoutLeadingSlash(value) : value);
    if (compare === undefined) throw refuse(`Condition ${operator}: "${value}" is not a valid value`);
    return compare;
  });
  const ifMissing = isOptional || set === 'ForAllValues' || (isNegated && set !== 'ForAnyValue');
  // Without a set operator, a negated operator means that none of several values matches.
  const needsAll = set === 'ForAllValues' || (set === undefined && isNegated);
  const hasVariables = values.some((value) => value.includes('${'));
  const holds: Condition['holds'] = (context, effect) => {
    const given = lookUp(key, context);
    if (given === unread) return undefined;
    if (given === undefined) return ifMissing;
    const passes = (value: string) => {
      context.steps?.spend(tests.length * (stepsPerCall + value.length));
      return tests.some((matches) => matches(value, context)) !== isNegated;
    };
    if (typeof given !== 'string' && key !== 'aws:SourceIp') return needsAll ? given.every(passes) : given.some(passes);
    const test = () => {
      if (typeof given === 'string') return passes(given);
      return effect === 'Deny' ? given.some(passes) : given.every(passes);
    };
    // A long list of addresses or referers is searched once, however many objects the request names.
    return hasVariables || context.steps === undefined ? test() : context.steps.remembered(tests, String(given), test);
  };
  return { key, isOptional, holds };
}

function lookUp(key: ContextKey, context: RequestContext): ReturnType<RequestContext> {
  // Finding a tag compares its name with those of all tags, in two spellings.
  context.steps?.spend((isTagKey(key) ? 20 : 2) * stepsPerCall + key.length);
  return context(key);
}

/** A policy may write a copy source as `bucket/key` or `/bucket/key`. Requests are always compared as `bucket/key`. */
function withoutLeadingSlash(source: string): string {
  return source.replace(/^\//, '');
}

/** The `Null` operator. The value `true` requires that the request lacks the key, and `false` that it has the key. */
function nullCondition(key: ContextKey, values: readonly string[], refuse: (reason: string) => Error): Condition {
  const wanted = new Set(values.map((value) => value.toLowerCase()));
  if (wanted.difference(new Set(['true', 'false'])).size > 0) throw refuse('Null must be true or false');
  const holds = (context: RequestContext) => {
    const given = lookUp(key, context);
    return given === unread ? undefined : wanted.has(String(given === undefined));
  };
  return { key, holds };
}

const variables = /\$\{([^{}]*)\}/g;

/** Returns the condition key of each variable in the text, with undefined for each unsupported variable. */
export function variablesIn(text: string): readonly (ContextKey | undefined)[] {
  return [...text.matchAll(variables)].map(([, name = '']) => {
    const key = escapedLiterals.includes(name) ? 'aws:username' : contextKeyOf(name);
    return key === undefined || isTagKey(key) ? undefined : key;
  });
}

/** `${*}`, `${?}` and `${$}` stand for the character itself. */
const escapedLiterals = ['*', '?', '$'];

/** Replaces the variables in the text with their values. Returns undefined if the request lacks one of the values. */
export function substitute(text: string, context: RequestContext): string | undefined {
  const parts = partsOf(text, context);
  return parts?.map(({ value }) => value).join('');
}

/**
 * `*` matches any text, including none, `?` matches one character, and variables such as `${aws:username}` stand for a
 * value of the request. Wildcards in the value of a variable have no special meaning.
 */
export function matchesPattern(text: string, given: string, context: RequestContext): boolean {
  if (!text.includes('${')) return matches({ text }, given, context);
  const parts = partsOf(text, context);
  return parts !== undefined && matches(joinParts(parts), given, context);
}

type Part = { readonly value: string; readonly isPattern: boolean };

function partsOf(text: string, context: RequestContext): readonly Part[] | undefined {
  const parts: Part[] = [];
  const pieces = text.split(variables);
  context.steps?.spend(stepsPerCall * pieces.length + text.length);
  for (const [at, piece] of pieces.entries()) {
    const isPattern = at % 2 === 0; // names of variables are at odd positions
    const value = isPattern || escapedLiterals.includes(piece) ? piece : context(contextKeyOf(piece) as ContextKey);
    if (typeof value !== 'string') return undefined;
    context.steps?.spend(value.length);
    parts.push({ value, isPattern });
  }
  return parts;
}

/** `isLiteral` is 1 at the positions of `text` where `*` and `?` are not wildcards. */
type Pattern = { readonly text: string; readonly isLiteral?: Uint8Array };

function joinParts(parts: readonly Part[]): Pattern {
  const text = parts.map(({ value }) => value).join('');
  const isLiteral = new Uint8Array(text.length);
  let at = 0;
  for (const { value, isPattern } of parts) {
    if (!isPattern) isLiteral.fill(1, at, at + value.length);
    at += value.length;
  }
  return { text, isLiteral };
}

const [anyText, anyCharacter] = [0x2a, 0x3f];

/** The number of UTF-16 units of a code point. */
const widthOf = (point: number) => (point > 0xffff ? 2 : 1);

/** The first position at which a pattern that begins with `first` can match, or else the end of the text. */
function nextStart(first: string, text: string, from: number): number {
  // A search for a surrogate could find one half of a character.
  if (first === '*' || first === '?' || first >= '\ud800') return from;
  const at = text.indexOf(first, from);
  return at < 0 ? text.length : at;
}

/** Backtracks only to the last `*` on a mismatch, so the time is at most the product of the two lengths. */
function matches({ text: pattern, isLiteral }: Pattern, text: string, { steps }: RequestContext): boolean {
  let [at, patternAt, starAt, resumeAt] = [0, 0, -1, 0];
  let unpaid = stepsPerCall + Math.floor(pattern.length / searchedPerStep);
  for (; ; unpaid++) {
    const wanted = pattern.codePointAt(patternAt);
    const found = text.codePointAt(at);
    const mayBeWildcard = isLiteral?.[patternAt] !== 1;
    if (wanted === anyText && mayBeWildcard) {
      starAt = patternAt++;
      resumeAt = at;
      if (patternAt === pattern.length) at = text.length;
    } else if (found === undefined) break;
    else if (wanted === found || (wanted === anyCharacter && mayBeWildcard)) {
      patternAt += widthOf(wanted);
      at += widthOf(found);
    } else if (starAt >= 0) {
      steps?.spend(unpaid);
      patternAt = starAt + 1;
      const from = resumeAt + widthOf(text.codePointAt(resumeAt) as number);
      resumeAt = nextStart(pattern.charAt(patternAt), text, from);
      unpaid = 2 + Math.floor((resumeAt - from) / searchedPerStep);
      at = resumeAt;
    } else break;
  }
  steps?.spend(unpaid);
  return at === text.length && patternAt === pattern.length;
}
