/**
 * The policy document of a form says until when it is valid, and what its fields may contain. Errors name a field but
 * never its value, which may be a key. Source: "POST Policy", Amazon S3 API reference.
 */
import { fromUtf8 } from '../../../base/bytes.ts';
import { parseIsoTime } from '../../../base/text/iso-time.ts';
import { s3Error } from '../errors.ts';
import type { Form, SizeRange } from './form.ts';

type Match = { readonly operator: 'eq' | 'starts-with'; readonly field: string; readonly value: string };

/** The fields that a policy need not name. */
const exemptFields = ['policy', 'x-amz-signature', 'signature', 'awsaccesskeyid'];

/** Each of hundreds of conditions may test every item of a list of content types, so a longer list meets none. */
const maxTypes = 16;

/** Throws unless the form meets its policy. Returns the sizes that the policy allows for the file. */
export function checkPolicy({ fields: sent, target }: Form, nowMs: number): SizeRange {
  const { expiresAtMs, conditions } = parsePolicy(sent.get('policy') ?? '');
  if (nowMs > expiresAtMs) throw denied('Policy expired');
  const fields = new Map([...sent, ['bucket', target.bucket]]);
  const matches = conditions.filter((condition) => 'field' in condition);
  const failed = matches.find((match) => !isMet(match, fields.get(match.field) ?? ''));
  if (failed !== undefined) throw denied(`Policy Condition failed: ["${failed.operator}", "$${failed.field}", …]`);
  const named = new Set([...exemptFields, ...matches.map(({ field }) => field)]);
  const extra = [...fields.keys()].filter((name) => !named.has(name));
  if (extra.length > 0) throw denied(`Extra input fields: ${extra.join(', ')}`);
  const ranges = conditions.filter((condition) => 'minBytes' in condition);
  return {
    minBytes: Math.max(0, ...ranges.map(({ minBytes }) => minBytes)),
    maxBytes: Math.min(...ranges.map(({ maxBytes }) => maxBytes)),
  };
}

function isMet({ operator, field, value }: Match, given: string): boolean {
  if (operator === 'eq') return given === value;
  // Browsers use the last type of a list, so `image/png,text/html` must not pass as an image.
  const items = field === 'content-type' ? given.split(',', maxTypes + 1).map((item) => item.trim()) : [given];
  return items.length <= maxTypes && items.every((item) => item.startsWith(value));
}

function parsePolicy(base64: string) {
  const { expiration, conditions, ...others } = parseJson(fromUtf8(Buffer.from(base64, 'base64')) ?? '');
  const [unknown] = Object.keys(others);
  if (unknown !== undefined) throw invalid(`it has the unknown element ${unknown}`);
  const isUtc = typeof expiration === 'string' && expiration.endsWith('Z');
  const expiresAtMs = isUtc ? parseIsoTime(expiration)?.atMs : undefined;
  if (expiresAtMs === undefined) throw invalid('it needs an expiration such as 2030-01-01T12:00:00Z');
  if (!Array.isArray(conditions)) throw invalid('it needs a list of conditions');
  return { expiresAtMs, conditions: conditions.map(parseCondition) };
}

/** Besides the escapes of JSON, a policy can have `\$` and `\v`. */
const moreEscapes: Readonly<Record<string, string>> = { '\\$': '$', '\\v': '\\u000b' };

function parseJson(text: string): Record<string, unknown> {
  try {
    return { ...JSON.parse(text.replace(/\\./g, (sequence) => moreEscapes[sequence] ?? sequence)) };
  } catch {
    throw invalid('it is not JSON in Base64');
  }
}

function parseCondition(condition: unknown, at: number): Match | SizeRange {
  const [name, first, second, ...rest] = Array.isArray(condition) ? (condition as unknown[]) : asList(condition);
  const operator = typeof name === 'string' && rest.length === 0 ? name.toLowerCase() : '';
  if (operator === 'content-length-range' && isSize(first) && isSize(second))
    return { minBytes: Number(first), maxBytes: Number(second) };
  const isMatch = operator === 'eq' || operator === 'starts-with';
  if (isMatch && typeof first === 'string' && first.startsWith('$') && typeof second === 'string')
    return { operator, field: first.slice(1).toLowerCase(), value: second };
  const forms = '{"FIELD": "VALUE"}, ["eq" or "starts-with", "$FIELD", "VALUE"] or ["content-length-range", MIN, MAX]';
  throw invalid(`condition ${at + 1} is not ${forms}`);
}

function asList(condition: unknown): unknown[] {
  const entries = typeof condition === 'object' ? Object.entries(condition ?? {}) : [];
  return entries.flatMap(([field, value]) => ['eq', `$${field}`, value]);
}

function isSize(value: unknown): boolean {
  return (typeof value === 'number' || typeof value === 'string') && /^\d{1,19}$/.test(String(value));
}

function denied(why: string) {
  return s3Error('AccessDenied', `Invalid according to Policy: ${why}`);
}

function invalid(why: string) {
  return s3Error('InvalidPolicyDocument', `The policy of the form is invalid: ${why}`);
}
