/** The commands that work on the master key file. They need no running server. */

import { resolve } from 'node:path';
import { defaultKeyName, isKeyName } from '../../../base/encryption/key-source.ts';
import { type MasterKey, type MasterKeys, rotated, withNextKey } from '../../../base/encryption/master-keys.ts';
import { CopysetError } from '../../../base/errors.ts';
import { systemRandom } from '../../../base/random.ts';
import { type CommandContext, exitCodes } from '../../../clients/terminal/command.ts';
import { type Column, printTable } from '../../../clients/terminal/print.ts';
import {
  changeMasterKeys,
  createMasterKeys,
  defaultMasterKeyFile,
  readMasterKeys,
} from '../../../store/startup/master-key-file.ts';
import { refuseRemote } from '../../common/connect-admin.ts';
import { describeUse, readStatus } from '../../common/key-use.ts';
import { defineCommand } from '../options.ts';

const onFile = { options: ['masterKeyFile', 'dir', 'json'], fromServerFile: ['masterKeyFile'] } as const;

type FileOptions = { readonly masterKeyFile: string | undefined; readonly dir: string };

function pathOf({ masterKeyFile, dir }: FileOptions, context: CommandContext): string {
  if (masterKeyFile === undefined) refuseRemote(context, 'Without --master-key-file, this command');
  return resolve(masterKeyFile ?? defaultMasterKeyFile(dir));
}

const columns: readonly Column<Omit<MasterKey, 'secret'>>[] = [
  { head: 'MASTER KEY', cell: ({ id }) => id },
  { head: 'STATE', cell: ({ state }) => state },
];

/** Shows the file without its secrets. */
function show({ output }: CommandContext, path: string, { keys, names }: MasterKeys, note?: string) {
  const masterKeys = keys.map(({ id, state }) => ({ id, state }));
  const namedKeys = [...new Set([defaultKeyName, ...names])];
  output.value(
    { file: path, masterKeys, namedKeys },
    () => `${path}\n\n${printTable(columns, masterKeys)}\nNamed keys: ${namedKeys.join(', ')}\n`,
  );
  if (note !== undefined) output.note(note);
  return exitCodes.ok;
}

const createMasterKey = defineCommand({
  name: 'encryption create-master-key',
  text: 'write a new random master key to a file',
  arguments: [{ name: 'file', text: 'the new file, on a disk that has no volume; an existing one is never replaced' }],
  options: ['json'],
  run: async ({ args: [file = ''] }, context) => {
    const note =
      'Keep a copy away from this machine. Backups do not contain it, and encrypted objects are lost with it.';
    return show(context, resolve(file), await createMasterKeys(resolve(file)), note);
  },
});

const list = defineCommand({
  name: 'encryption ls',
  text: 'list the master keys and the named keys of the key ring, without secrets',
  arguments: [],
  ...onFile,
  run: async ({ options }, context) => {
    const path = pathOf(options, context);
    const file = await readMasterKeys(path);
    const status = await readStatus(context, options.dir);
    // The file may belong to another store than the one in --dir.
    const isOfStore = file.keys.some(({ id }) => id === status?.encryption?.currentKey);
    return show(context, path, file, describeUse(isOfStore ? status : undefined));
  },
});

const addKey = defineCommand({
  name: 'encryption create-key',
  text: 'create a named key for SSE-KMS in the key ring',
  arguments: [{ name: 'name', text: 'the name that clients send as the key id' }],
  ...onFile,
  run: async ({ args: [name = ''], options }, context) => {
    if (!isKeyName(name))
      throw new CopysetError('request.invalid', 'the name of a key has up to 128 letters, digits, _, . and -');
    const add = ({ keys, names }: MasterKeys) => ({ keys, names: [...new Set([...names, name])] });
    const path = pathOf(options, context);
    return show(context, path, await changeMasterKeys(path, add));
  },
});

const rotate = defineCommand({
  name: 'encryption rotate',
  text: 'make a new master key the current one; with several machines, begin with --prepare',
  arguments: [],
  ...onFile,
  options: ['prepare', ...onFile.options],
  run: async ({ options }, context) => {
    const change = options.prepare ? withNextKey : rotated;
    const path = pathOf(options, context);
    const keys = await changeMasterKeys(path, (before) => change(before, systemRandom));
    const note = options.prepare
      ? 'Copy this file to all nodes, all sites and your safe place. Then run `copyset encryption rotate`.'
      : 'New objects use the new key, so update all copies of this file. Keep the old key: objects need it until ' +
        '`encryption rewrap`, and backups until they are pruned.';
    return show(context, path, keys, note);
  },
});

export const encryptionCommands = [createMasterKey, list, addKey, rotate];
