/** Validates the input of an operation against its schema in operations.ts. */
import * as v from 'valibot';
import { CopysetError } from '../../base/errors.ts';
import { seeChangelog } from '../../base/text/spelling.ts';
import { type Input, type OperationName, operationOf } from './operations.ts';

/** Unknown fields are refused, because a misspelled `dryRun` must not be ignored. */
export function inputSchema(name: OperationName): v.GenericSchema<unknown, Input> {
  return v.strictObject(operationOf(name).input);
}

/** An empty body counts as `{}`. Throws `request.invalid`, with the detail `field` if one field is to blame. */
export function parseInput(name: OperationName, body: Buffer): Input {
  const result = v.safeParse(inputSchema(name), parseObject(name, body), { abortEarly: true });
  if (result.success) return result.output;
  const [issue] = result.issues;
  const field = v.getDotPath(issue) ?? '';
  throw new CopysetError('request.invalid', describe(issue, field), { details: { field } });
}

function parseObject(name: OperationName, body: Buffer): object {
  try {
    const value: unknown = JSON.parse(body.byteLength === 0 ? '{}' : body.toString('utf8'));
    if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value;
  } catch {
    // The parser's message is left out, because it quotes the text, which may contain a secret.
    throw new CopysetError('request.invalid', `${name}: the input is not valid JSON`);
  }
  throw new CopysetError('request.invalid', `${name}: the input must be an object`);
}

/** The messages of the library quote the value, which may be a secret, and would end up in the audit log. */
function describe(issue: v.BaseIssue<unknown>, field: string): string {
  if (issue.type === 'strict_object')
    return issue.expected === 'never' ? `Unknown field "${field}". ${seeChangelog}` : `The field ${field} is missing`;
  return `The value of ${field} ${describeValue(issue)}`;
}

function describeValue({ type, kind, expected, message, requirement }: v.BaseIssue<unknown>): string {
  if (type === 'regex' || type === 'check') return message;
  if (type === 'integer') return 'must be a whole number';
  if (requirement === Number.MAX_SAFE_INTEGER) return 'is too large';
  const bound = typeof requirement === 'number' ? requirement.toLocaleString('en-US') : '';
  if (type === 'max_value') return `must be at most ${bound}`;
  if (type === 'min_value') return `must be at least ${bound}`;
  if (type === 'max_length') return `is too long; the limit is ${bound}`;
  if (type === 'min_length') return `is too short; the minimum is ${bound}`;
  if (type === 'picklist') return `must be one of ${expected?.replaceAll(' |', ',').replace(/[()]/g, '')}`;
  return kind === 'schema' && expected !== null ? `must be of type ${expected}` : 'is not valid';
}
