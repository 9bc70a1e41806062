import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { run } from '../../api/s3/stock-clients/python-tool.ts';

const program = fileURLToPath(new URL('../../../bench/large-store/main.ts', import.meta.url));

test('a store that was filled through the codecs serves its objects, collects garbage and is backed up', async () => {
  const { code, out, err } = await run(process.execPath, [program, '--quick', '--only', 'sqlite']);
  expect(code, err).toBe(0);
  for (const row of ['GET of 4 KiB, CPU ms', 'collection, CPU s per million', 'first backup, CPU s per million'])
    expect(out).toMatch(new RegExp(`${row}( \\| [\\d.,]+){3} \\|`));
});
