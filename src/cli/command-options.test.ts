import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { planCommands } from '../../planner/commands.ts';
import { flagOf } from '../base/config/option.ts';
import type { Environment, Given } from '../base/config/resolve.ts';
import type { Command } from '../clients/terminal/command.ts';
import { commands } from './all-commands.ts';
import { optionsOf } from './command-options.ts';
import { allOptions, optionNamesOf } from './options.ts';

const withDirectory = [...commands, ...planCommands].filter(({ options }) => options.includes('dir'));
let folder: string;
let config: string;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-options-'));
  config = join(folder, 'copyset.yaml');
  await writeFile(
    config,
    'dir: /var/lib/copyset\ncatalog: etcd://db\nroot-access-key-id: ROOT\nroot-secret-key: a-secret\n',
  );
});

afterAll(() => rm(folder, { recursive: true }));

function resolve(name: string, given: Given, environment: Environment = {}, serviceFile = '/nowhere') {
  const command = withDirectory.find((each) => each.name === name) as Command;
  // The current directory has a store if `npm start` has run there.
  return optionsOf(command, given, environment, { serviceFile, localStore: '/nowhere' });
}

test('every command that takes --dir finds the store with --config, too', async () => {
  // An edge is no store, and has a configuration file of its own.
  for (const { name, options } of withDirectory.filter((each) => each.name !== 'edge serve')) {
    expect(options, name).toContain('config');
    expect((await resolve(name, { config })).values.dir, name).toBe('/var/lib/copyset');
  }
});

test('--dir comes first, then --config, the variable, and the installed service', async () => {
  const dirOf = async (given: Given, environment: Environment) =>
    (await resolve('status', given, environment, config)).values.dir;
  const variable = { COPYSET_DIR: '/variable' };
  expect(await dirOf({ dir: '/flag', config }, variable)).toBe('/flag');
  expect(await dirOf({ config }, variable)).toBe('/var/lib/copyset');
  expect(await dirOf({}, variable)).toBe('/variable');
  expect(await dirOf({}, {})).toBe('/var/lib/copyset');
  expect((await resolve('dev', {}, {}, config)).values.dir).toBe('./copyset-data');
});

test('the file gives the root key and the catalog to move or to verify', async () => {
  const key = await (await resolve('ls', { config })).configuredKey();
  expect(key).toEqual({ accessKeyId: 'ROOT', secretAccessKey: 'a-secret' });
  expect((await resolve('catalog migrate', { config })).values.catalog).toBe('etcd://db');
  expect((await resolve('catalog verify', { config })).values.catalog).toBe('etcd://db');
});

test.each(['force', 'delete', 'yes', 'dry-run', 'exclude', 'overwrite', 'recursive', 'policy', 'other-site-is-gone'])(
  'a variable for --%s stops the commands with that flag, and changes no other',
  async (word) => {
    const variable = `COPYSET_${word.replaceAll('-', '_').toUpperCase()}`;
    for (const { name, options } of withDirectory) {
      const resolved = resolve(name, {}, { [variable]: 'true' });
      if (
        optionNamesOf(options)
          .map((each) => flagOf(allOptions, each))
          .includes(`--${word}`)
      )
        await expect(resolved, name).rejects.toThrow(`unset ${variable}, and pass --${word} instead`);
      else expect((await resolved).values, name).toEqual((await resolve(name, {})).values);
    }
  },
);

test('no command refuses the variables that `copyset lock` or Kubernetes sets', async () => {
  const words = ['LOCK', 'LOCKS', 'LOCK_TOKEN', 'PORT', 'SERVICE_HOST', 'SERVICE_PORT'];
  const environment = Object.fromEntries(words.map((word) => [`COPYSET_${word}`, '1']));
  for (const { name } of withDirectory)
    expect((await resolve(name, {}, environment)).values, name).toEqual((await resolve(name, {})).values);
});

test.each([
  ['bucket set', '--block-bytes', { COPYSET_BLOCK_BYTES: '1MiB' }],
  ['key replace-root', '--root-secret-key-file', { COPYSET_ROOT_SECRET_KEY_FILE: '/old-secret' }],
  ['balancer', '--listen', { COPYSET_LISTEN: '0.0.0.0:9000' }],
])("%s does not take its %s from the server's variable", async (name, flag, environment) => {
  expect(
    optionNamesOf(withDirectory.find((each) => each.name === name)?.options ?? []).map((each) =>
      flagOf(allOptions, each),
    ),
  ).toContain(flag);
  expect((await resolve(name, {}, environment)).values).toEqual((await resolve(name, {})).values);
});
