/** Checks the documents that users and the Kubernetes scheduler send. */
import * as v from 'valibot';
import { CopysetError } from '../../../base/errors.ts';

/** Throws `request.invalid`. Its message begins with `problem`, and names the first wrong field. */
export function validate<T>(schema: v.GenericSchema<unknown, T>, document: unknown, problem: string): T {
  const result = v.safeParse(schema, document, { abortEarly: true });
  if (result.success) return result.output;
  const [issue] = result.issues;
  throw new CopysetError('request.invalid', [problem, v.getDotPath(issue), issue.message].filter(Boolean).join(': '));
}
