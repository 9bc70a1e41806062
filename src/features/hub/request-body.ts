/** Reads the small bodies of the Hub API, which are JSON or forms. */
import * as v from 'valibot';
import { computeInSteps, mapInSteps } from '../../base/async/steps.ts';
import { parsingJson } from '../../base/text/json.ts';
import { hubError } from './errors.ts';
import type { HubCall } from './route.ts';

/** The largest requests list 1,000 files, each with a few fields. */
const limits = { maxDepth: 8, maxValues: 10_000 };

/** Rejects with status 400 unless the body is JSON that matches the schema. An empty body counts as `{}`. */
export async function readJson<Schema extends v.GenericSchema>(call: HubCall, schema: Schema, maxBytes?: number) {
  return await parseJson(schema, (await call.readBody(maxBytes)).toString() || '{}');
}

/** Works like `readJson` for a text. */
export async function parseJson<Schema extends v.GenericSchema>(
  schema: Schema,
  text: string,
): Promise<v.InferOutput<Schema>> {
  try {
    return checked(schema, await computeInSteps(parsingJson(text, limits)));
  } catch (error) {
    throw error instanceof SyntaxError ? hubError('BadRequest', `Invalid JSON: ${error.message.slice(0, 200)}`) : error;
  }
}

/** Works like `readJson` for a form. */
export async function readForm(call: HubCall): Promise<URLSearchParams> {
  const text = (await call.readBody()).toString();
  const fields = text.split('&', limits.maxValues + 1);
  if (fields.length > limits.maxValues)
    throw hubError('BadRequest', `The form has more than ${limits.maxValues} fields`);
  return new URLSearchParams((await mapInSteps(fields, (field) => [...new URLSearchParams(field)])).flat());
}

/** Rejects with status 400 unless the value from a request matches the schema. */
export function checked<Schema extends v.GenericSchema>(schema: Schema, value: unknown): v.InferOutput<Schema> {
  const parsed = v.safeParse(schema, value, { abortEarly: true });
  if (parsed.success) return parsed.output;
  const [issue] = parsed.issues;
  throw hubError('BadRequest', `Invalid ${v.getDotPath(issue) ?? 'body'}: ${issue.message.slice(0, 200)}`);
}
