import { readFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { root } from '../process.ts';
import { printResultSchemas, resultSchemasPath } from './result-schemas.ts';

test("the schemas of the admin API's results follow their types (to update them: npm run docs)", async () => {
  expect(await readFile(root + resultSchemasPath, 'utf8')).toBe(printResultSchemas());
});
