import { glob, readFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { defaultText, flagOf, namesOf, type Option, variableOf } from '../base/config/option.ts';
import { resolveOptions } from '../base/config/resolve.ts';
import { allOptions } from './options.ts';

const names = namesOf(allOptions);

test.each(names)('%s has a valid default and a description', (name) => {
  const { type, default: value, text }: Option = allOptions[name];
  if (value !== undefined) expect(type.read(defaultText(allOptions[name]))).toEqual(value);
  expect(text).toMatch(/^[a-z].*[^.]$/);
});

test('option names become flags and environment variables', () => {
  expect([flagOf(allOptions, 'blockBytes'), variableOf(allOptions, 'blockBytes')]).toEqual([
    '--block-bytes',
    'COPYSET_BLOCK_BYTES',
  ]);
  expect(flagOf(allOptions, 'lostAfterMs')).toBe('--lost-after');
});

test('no two options share a variable', () => {
  const variables = names.flatMap((name) => variableOf(allOptions, name) ?? []);
  expect(variables).toEqual([...new Set(variables)]);
});

test('a flag wins over the environment, the environment over the default', () => {
  const environment = { COPYSET_VOLUMES: '5', COPYSET_REPLICAS: '2' };
  const values = resolveOptions(allOptions, ['volumes', 'replicas', 'dir', 'json'], {
    given: { volumes: '6', json: true },
    environment,
  });
  expect(values).toEqual({ volumes: 6, replicas: 2, dir: './copyset-data', json: true });
  expect(Object.isFrozen(values)).toBe(true);
});

test('an option without value and default is undefined', () => {
  expect(resolveOptions(allOptions, ['replicas'])).toEqual({ replicas: undefined });
});

test('the error for an invalid value names the flag or variable', () => {
  expect(() => resolveOptions(allOptions, ['volumes'], { given: { volumes: 'x' } })).toThrow(
    '--volumes is "x"; expected 0..256',
  );
  expect(() => resolveOptions(allOptions, ['volumes'], { environment: { COPYSET_VOLUMES: '-1' } })).toThrow(
    'COPYSET_VOLUMES is "-1"',
  );
});

test('no name is declared twice, because the later declaration would silently replace the earlier one', async () => {
  const declared = [];
  const root = new URL('../../', import.meta.url);
  const patterns = [
    'src/**/options.ts',
    'src/cli/client/options/*.ts',
    'src/contracts/options/shared.ts',
    'planner/options.ts',
  ];
  for await (const path of glob(patterns, { cwd: root })) {
    const text = await readFile(new URL(path, root), 'utf8');
    declared.push(...(text.match(/\b\w+(?=: (?:\{\s+\.\.\.)?(?:scoped|withVariable|option|optional)\()/g) ?? []));
  }
  expect(declared.toSorted()).toEqual(names.toSorted());
});
