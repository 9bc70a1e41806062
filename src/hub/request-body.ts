/** Reads the small bodies of the Hub API, which are JSON or forms. */
import * as v from 'valibot';
import { hubError } from './errors.ts';
import type { HubCall } from './route.ts';

/** Rejects with status 400 unless the body is JSON that matches the schema. An empty body counts as `{}`. */
export async function readJson<Schema extends v.GenericSchema>(call: HubCall, schema: Schema) {
  return parseJson(schema, (await call.readBody()).toString() || '{}');
}

/** Works like `readJson` for a text. */
export function parseJson<Schema extends v.GenericSchema>(schema: Schema, text: string): v.InferOutput<Schema> {
  return checked(schema, checked(v.pipe(v.string(), v.parseJson()), text));
}

/** Rejects with status 400 unless the value from a request matches the schema. */
export function checked<Schema extends v.GenericSchema>(schema: Schema, value: unknown): v.InferOutput<Schema> {
  const parsed = v.safeParse(schema, value, { abortEarly: true });
  if (parsed.success) return parsed.output;
  const [issue] = parsed.issues;
  throw hubError('BadRequest', `Invalid ${v.getDotPath(issue) ?? 'body'}: ${issue.message.slice(0, 200)}`);
}
