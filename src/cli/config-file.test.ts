import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { runWithText } from '../../test/support/run-command.ts';
import { parseConfig, readConfigFile } from '../base/config/file.ts';
import { keyOf, namesOf } from '../base/config/option.ts';
import { rejectMisspelledVariables, resolveWithOrigins } from '../base/config/resolve.ts';
import { isCopysetError } from '../base/errors.ts';
import { nearestName } from '../base/text/spelling.ts';
import { allOptions, type OptionName } from './options.ts';

const names = ['dir', 'listen', 'volumes', 'replicas', 'memoryBytes', 'hostDomains', 'rootSecretKey'] as const;

function parse(...lines: readonly string[]): Record<string, unknown> {
  const { entries } = parseConfig(allOptions, lines.join('\n'), { path: 'copyset.yaml', names });
  return Object.fromEntries([...entries].map(([name, { value }]) => [name, value]));
}

describe('a configuration file', () => {
  test('uses the names of the flags as keys', () => {
    expect(parse("listen: '[::1]:0'", 'memory-bytes: 4GiB # plenty', 'replicas: 2', 'dir: "/a b"')).toEqual({
      listen: { host: '::1', port: 0 },
      memoryBytes: 4 * 2 ** 30,
      replicas: 2,
      dir: '/a b',
    });
  });

  test.each(['', '# nothing', '---\n'])('may be empty: %j', (text) => {
    expect(parse(text)).toEqual({});
  });

  test('lists volumes as paths, or with weight and domain', () => {
    expect(parse('volumes: 4')).toEqual({ volumes: 4 });
    expect(parse('volumes: /a,/b')).toEqual({ volumes: [{ path: '/a' }, { path: '/b' }] });
    expect(parse('volumes: hdfs://a:1,b:2/v,/b')).toEqual({ volumes: [{ path: 'hdfs://a:1,b:2/v' }, { path: '/b' }] });
    expect(parse('volumes:', '- /a', '- path: /b', '  weight: 3', '  domain: eu/a/r/n/d')).toEqual({
      volumes: [{ path: '/a' }, { path: '/b', weight: 3, domain: 'eu/a/r/n/d' }],
    });
    expect(parse('host-domains: [a.example, b.example]')).toEqual({ hostDomains: ['a.example', 'b.example'] });
  });

  test.each<[string, string, string[]]>([
    [
      'a misspelled key',
      'unknown key `volumse` at copyset.yaml:3; did you mean `volumes`? If an earlier release had this name',
      ['dir: /a', '', 'volumse: 3'],
    ],
    ['a key in camel case', '`memoryBytes` at copyset.yaml:1; did you mean `memory-bytes`?', ['memoryBytes: 1GiB']],
    [
      'a key unlike any other',
      'unknown key `frobnicate` at copyset.yaml:1; known keys: dir, listen,',
      ['frobnicate: 1'],
    ],
    ['a key of another command', 'unknown key `json` at copyset.yaml:1', ['json: true']],
    ['a duplicate key', 'duplicate key `dir` at copyset.yaml:1 and copyset.yaml:3', ['dir: a', '', 'dir: b']],
    [
      'a misspelled key of a volume',
      'unknown key `domian` at copyset.yaml:3; did you mean `domain`?',
      ['volumes:', '- path: /a', '  domian: x'],
    ],
    ['a volume without its path', 'the item at copyset.yaml:2 has no `path`', ['volumes:', '- weight: 3']],
    ['a relative volume', '`path` at copyset.yaml:2 is "a"; expected an absolute path', ['volumes:', '- a']],
    [
      'a duplicate volume',
      '`volumes` at copyset.yaml:1: the list is empty, too long, or has a duplicate path',
      ['volumes: ["/a", "/a/"]'],
    ],
    ['an empty list of volumes', 'copyset.yaml:1: the list is empty', ['volumes: []']],
    ['a value out of range', '`replicas` at copyset.yaml:1 is "9"; expected 1..5', ['replicas: 9']],
    [
      'a size without its unit',
      '`memory-bytes` at copyset.yaml:1 is "1000"; expected 64MiB..1TiB',
      ['memory-bytes: 1000'],
    ],
    ['a map instead of a value', '`listen` at copyset.yaml:1 must be one value: HOST:PORT', ['listen:', '  host: x']],
    ['a list instead of a value', '`replicas` at copyset.yaml:1 must be one value', ['replicas: [1, 2]']],
    ['a missing value', '`listen` at copyset.yaml:1 has no value; expected HOST:PORT', ['listen:']],
    ['an alias', '`dir` at copyset.yaml:2 must be one value', ['listen: &x localhost:1', 'dir: *x']],
    ['a list at the top level', 'copyset.yaml must contain keys with values', ['- dir']],
    ['text at the top level', 'copyset.yaml must contain keys with values', ['dir']],
    ['two documents', 'copyset.yaml:2: Source contains multiple documents', ['dir: a', '---', 'dir: b']],
    ['invalid YAML', 'copyset.yaml:2: ', ['dir: "a', 'listen: 1']],
  ])('reports %s', (_, message, lines) => {
    expect(() => parse(...lines)).toThrow(message);
  });

  test('an invalid secret is not shown', () => {
    expect(() => parse('root-secret-key: a b')).toThrow(
      '`root-secret-key` at copyset.yaml:1 is not a valid secret; expected',
    );
  });

  test('any content is read or rejected as invalid', async () => {
    const odd = 'ab: -\n\t"[]{}&*!|>%@#,0?'.split('');
    await fc.assert(
      fc.property(fc.string({ unit: fc.constantFrom(...odd), maxLength: 60 }), (text) => {
        try {
          parse(text);
        } catch (error) {
          expect(isCopysetError(error, 'request.invalid'), String(error)).toBe(true);
        }
      }),
    );
  });

  test('that cannot be read or is too long is reported with its path', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-config-'));
    const path = join(folder, 'c.yaml');
    await expect(readConfigFile(allOptions, path, names)).rejects.toMatchObject({
      code: 'request.invalid',
      message: expect.stringContaining(path) as unknown,
    });
    await expect(readConfigFile(allOptions, folder, names)).rejects.toThrow(folder);
    await writeFile(path, `# ${'x'.repeat(2 ** 20)}`);
    await expect(readConfigFile(allOptions, path, names)).rejects.toThrow('longer than 1 MiB');
    await writeFile(path, 'replicas: 2');
    expect((await readConfigFile(allOptions, path, names)).entries.get('replicas')).toEqual({ value: 2, line: 1 });
    await rm(folder, { recursive: true });
  });
});

test('flags override the environment, then the file, then defaults; each value has its source', () => {
  const file = parseConfig(allOptions, 'dir: /file\nreplicas: 2\nvolumes: 7', { path: 'c.yaml', names });
  const environment = { COPYSET_DIR: '/env', COPYSET_VOLUMES: '6' };
  const { values, origins } = resolveWithOrigins(allOptions, ['dir', 'replicas', 'volumes', 'listen', 'memoryBytes'], {
    given: { dir: '/flag' },
    environment,
    file,
    defaults: { memoryBytes: 2 ** 30 },
  });
  expect(values).toEqual({
    dir: '/flag',
    replicas: 2,
    volumes: 6,
    listen: allOptions.listen.default,
    memoryBytes: 2 ** 30,
  });
  expect(origins).toEqual({
    dir: '--dir',
    replicas: 'c.yaml:2',
    volumes: 'COPYSET_VOLUMES',
    listen: 'default',
    memoryBytes: 'default',
  });
});

test('misspelled environment variables are reported, unrelated ones ignored', () => {
  const wanted: OptionName[] = ['volumes', 'listen', 'dir', 'rootSecretKeyFile'];
  const message = 'unknown environment variable COPYSET_VOLUMSE; did you mean COPYSET_VOLUMES? If an earlier release';
  expect(() => rejectMisspelledVariables(allOptions, wanted, { COPYSET_VOLUMSE: '3' })).toThrow(message);
  const injected = ['SERVICE_HOST', 'SERVICE_PORT', 'PORT', 'PORT_9000_TCP', 'PORT_9000_TCP_ADDR', 'SERVICE_PORT_S3'];
  const others = [...injected, 'DOMAIN', 'JSON'].map((name) => [`COPYSET_${name}`, 'x']);
  expect(() =>
    rejectMisspelledVariables(allOptions, wanted, { ...Object.fromEntries(others), VOLUMSE: '3' }),
  ).not.toThrow();
});

test('a misspelled name is matched to the nearest known one', () => {
  const known = namesOf(allOptions).map((each) => keyOf(allOptions, each));
  for (const [given, meant] of [
    ['volumse', 'volumes'],
    ['listn', 'listen'],
    ['LISTEN', 'listen'],
    ['memory_bytes', 'memory-bytes'],
    ['xyzzyxyzzy', undefined],
    ['', undefined],
  ]) {
    expect([given, nearestName(given ?? '', known)]).toEqual([given, meant]);
  }
});

test('the variables that `copyset lock` sets do not count as misspelled', async () => {
  expect((await runWithText(['config', 'show'], { COPYSET_LOCK: 'job:1' })).code).toBe(0);
});
