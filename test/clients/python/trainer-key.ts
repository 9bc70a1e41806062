/** The narrow key of docs/operating/access-keys.md. */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect } from 'vitest';
import { runHere } from '../../support/run-command.ts';

/** Creates a key for `s3://runs/NAME/` in the store with this data directory. */
export async function createTrainerKey(dir: string, name: string) {
  const page = await readFile(join(import.meta.dirname, '../../../docs/operating/access-keys.md'), 'utf8');
  const policy = join(dir, 'trainer.json');
  await writeFile(policy, /trainer\.json <<'END'\n(.*?)^END$/ms.exec(page)?.[1] ?? '');
  const { code, out, err } = await runHere('key', 'create', name, '--policy', policy, '--json', '--dir', dir);
  expect(code, err).toBe(0);
  return JSON.parse(out) as { readonly accessKeyId: string; readonly secretAccessKey: string };
}
