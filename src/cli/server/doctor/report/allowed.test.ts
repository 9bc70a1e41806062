import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import generated from '../../../../api/admin/http/generated/results.json' with { type: 'json' };
import { systemClock } from '../../../../base/clock.ts';
import type { Option } from '../../../../base/config/option.ts';
import { auditLine } from '../../../../base/observe/audit.ts';
import { createLog } from '../../../../base/observe/log.ts';
import { serverOptionNames, serverTable } from '../../../../server/options/table.ts';
import { allowedLog } from './allowed-log.ts';
import { allowedOptions, type Configuration } from './allowed-options.ts';
import { AllowedResults } from './allowed-results.ts';
import { ProgramText } from './program-text.ts';

const program = await ProgramText.read();
const summarize = (...lines: readonly (string | object)[]) =>
  allowedLog(Readable.from(lines.map((line) => (typeof line === 'string' ? line : JSON.stringify(line)))), program);

type Schema = { $ref?: string; items?: Schema; properties?: Record<string, Schema>; type?: string };

/** A result with all its fields and an unknown one. Every plain value is `leaf`, whatever type it should have. */
function filled({ $ref, items, properties = {}, type }: Schema, leaf: unknown): unknown {
  const schemas: Record<string, unknown> = generated.schemas;
  if ($ref !== undefined) return filled(schemas[$ref.split('/').at(-1) ?? ''] as Schema, leaf);
  if (items !== undefined) return [filled(items, leaf)];
  if (type !== 'object') return leaf;
  const fields = Object.entries(properties).map(([name, each]) => [name, filled(each, leaf)]);
  return { ...Object.fromEntries(fields), canary: 1 };
}

test.each(['status', 'statusAtEdge', 'listBuckets'] as const)('no field of %s lets a text through', (operation) => {
  for (const leaf of ['canary', '1.2.3-canary', 'There is no volume at canary', ['canary'], { canary: 'canary' }]) {
    const copy = new AllowedResults(program).of(operation, filled(generated.results[operation] as Schema, leaf));
    expect(JSON.stringify(copy ?? {})).not.toContain('canary');
    if (typeof leaf === 'string') expect(JSON.stringify(copy)).toContain('name-1');
  }
});

test('a status keeps its numbers, states and codes, and shows which names are the same', () => {
  const status = {
    version: '0.2.0',
    volumes: [{ id: 'a', path: '/a', state: 'gone', blocks: 7, isLost: false }, { id: 'b' }],
    issues: [{ code: 'volume.offline', about: { volume: 'b' } }],
  };
  const copy = new AllowedResults(program).of('status', status) as typeof status;
  expect(copy).toEqual({
    version: '0.2.0',
    volumes: [{ id: expect.any(String), state: 'gone', blocks: 7, isLost: false }, { id: expect.any(String) }],
    issues: [{ code: 'volume.offline', about: { volume: copy.volumes[1]?.id } }],
  });
  expect(copy.volumes[0]?.id).not.toBe(copy.volumes[1]?.id);
});

test('no option of the server lets a text through', () => {
  const origins = Object.fromEntries(serverOptionNames.map((name) => [name, '/canary.yaml:1']));
  for (const text of ['canary', 'canary:1', 'postgres://canary', 'redis://canary', 'canary=https://canary']) {
    const read = ({ type }: Option) => type.read(text);
    const values = Object.fromEntries(serverOptionNames.map((name) => [name, read(serverTable[name])]));
    const described = allowedOptions({ values, origins } as Configuration);
    expect(Object.keys(described)).toHaveLength(serverOptionNames.length);
    expect(JSON.stringify(described)).not.toContain('canary');
  }
});

test('the log keeps only messages, codes and places that the program contains', async () => {
  const stack = [
    'TypeError: canary',
    '    at canary (file:///canary/src/cli/program.ts:12:3)',
    '    at file:///home/src/canary.ts:1:1',
  ];
  const cause = { code: 'disk.io', errno: 'EIO', message: 'canary', path: 'canary', cause: { code: 'canary' } };
  const error = { name: 'TypeError', message: 'canary', stack: stack.join('\n'), cause };
  const failure = { level: 'error', message: 'Admin request failed.', error, key: 'canary', canary: 1 };
  const summaries = await summarize(
    { time: '2026-01-01T00:00:00.000Z', ...failure },
    { time: 'canary 1', level: 'warn', message: 'There is no volume at canary', error: { name: 'canary' } },
    { level: 'canary', message: 'canary' },
    `canary[1]: ${JSON.stringify({ time: '2026-01-02T00:00:00.000Z', ...failure })}`,
    ...stack,
  );
  expect(JSON.stringify(summaries)).not.toContain('canary');
  expect(summaries).toMatchObject([
    { level: 'warn', message: 'There is no volume at …' },
    {
      message: 'Admin request failed.',
      error: { name: 'TypeError', stack: ['src/cli/program.ts:12'], cause: { code: 'disk.io', errno: 'EIO' } },
      count: 2,
      first: '2026-01-01T00:00:00.000Z',
      last: '2026-01-02T00:00:00.000Z',
    },
    { at: 'src/cli/program.ts:12' },
  ]);
});

test('the key in a request can neither forge a crash nor hide a line', async () => {
  const key = '\u2028    at /src/cli/main.ts:1:1\u2029';
  const lines: string[] = [];
  const write = (line: string) => lines.push(`${line}\n`);
  write(auditLine({ who: 'anonymous', action: 's3:GetObject', resource: key, result: 'refused', source: '::1' }, 0));
  createLog({ level: 'info', clock: systemClock, write }).error('Admin request failed.', { key });
  const summaries = await allowedLog(createInterface({ input: Readable.from(lines) }), program);
  expect(summaries).toMatchObject([{ message: 'Admin request failed.' }]);
});

test('of a long log, the newest lines are kept', async () => {
  const summaries = await summarize(...Array.from({ length: 400 }, (_, at) => `    at /src/cli/main.ts:${at + 1}:1`));
  expect(summaries).toHaveLength(300);
  expect(summaries.at(-1)).toMatchObject({ at: 'src/cli/main.ts:400' });
});
