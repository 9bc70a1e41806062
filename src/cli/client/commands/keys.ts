/** The `copyset key` commands, which manage access keys and their policies. */

import { CopysetError } from '../../../base/errors.ts';
import { readTextFile } from '../../../base/text/text-file.ts';
import { type Command, exitCodes } from '../../../clients/terminal/command.ts';
import type { Column } from '../../../clients/terminal/print.ts';
import type { AccessKeyStatus } from '../../../contracts/admin/contract.ts';
import type { RootKeyReplacement } from '../../../contracts/admin/root-key-replacement.ts';
import { readSecret } from '../../../contracts/options/secret-files.ts';
import type { Values } from '../options/table.ts';
import { defineCommand } from '../options/table.ts';
import { limitChangeOf, limitOptions, limitsColumn } from './teams.ts';

export const stateColumn: Column<Pick<AccessKeyStatus, 'state' | 'isDisabledOnlyHere'>> = {
  head: 'STATE',
  cell: ({ state, isDisabledOnlyHere }) => (isDisabledOnlyHere ? 'disabled at this site only' : state),
};

const columns: readonly Column<AccessKeyStatus>[] = [
  { head: 'ACCESS KEY ID', cell: ({ accessKeyId }) => accessKeyId },
  { head: 'NAME', cell: ({ name }) => name },
  stateColumn,
  { head: 'CREATED UNDER', cell: ({ parent }) => parent ?? '' },
  { head: 'CREATED', cell: ({ createdAtMs }) => new Date(createdAtMs).toISOString() },
  limitsColumn,
];

const keyArgument = { name: 'access-key-id', text: 'its access key id' };

const needsPolicy =
  'give the policy of the key with --policy FILE. This one allows everything in the bucket `models`:\n' +
  '  {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*",\n' +
  '    "Resource": ["arn:aws:s3:::models", "arn:aws:s3:::models/*"]}]}';

const create = defineCommand({
  name: 'key create',
  text: 'create an access key; its secret is shown only now',
  arguments: [{ name: 'name', text: 'user name; bucket policies refer to the key by it' }],
  options: ['policy', 'adminAccess', 'parent', ...limitOptions, 'dir', 'json'],
  run: async ({ args: [name = ''], options: { parent, dir, ...choice } }, { connect, output }) => {
    const input = { name, policy: await chosenPolicy(choice, needsPolicy), ...(parent && { parent }) };
    const key = await connect(dir).createKey({ ...input, ...limitChangeOf(choice) });
    output.value(
      key,
      () =>
        `Access key id:     ${key.accessKeyId}\n` +
        `Secret access key: ${key.secretAccessKey}\n` +
        'Store the secret now. It cannot be shown again.\n',
    );
    return exitCodes.ok;
  },
});

const importFromMinio = defineCommand({
  name: 'key import',
  text: "show the keys that stand for MinIO's users and service accounts, and create them if you confirm",
  arguments: [{ name: 'file', text: 'the ZIP file from `mc admin cluster iam export`' }],
  options: ['minioRoot', 'dryRun', 'yes', 'dir', 'json'],
  question: () => 'Import these keys?',
  previews: () => true,
  run: async (call, context) => (await import('../key-import/import-keys.ts')).importKeys(call, context),
});

const list = defineCommand({
  name: 'key ls',
  text: 'list the access keys; --json includes their policies',
  arguments: [],
  options: ['dir', 'json'],
  run: async ({ options: { dir } }, { connect, output }) => {
    output.rows(await connect(dir).listKeys({}), columns);
    return exitCodes.ok;
  },
});

const set = defineCommand({
  name: 'key set',
  text: 'disable or enable an access key, replace its policy, or change the limits of its team',
  arguments: [keyArgument],
  options: ['disable', 'enable', 'policy', 'adminAccess', ...limitOptions, 'dir', 'json'],
  run: async ({ args: [accessKeyId = ''], options: { dir, ...choice } }, { connect, output }) => {
    const hasPolicy = choice.policy !== undefined || choice.adminAccess !== undefined;
    const change = {
      ...stateChangeOf(choice),
      ...limitChangeOf(choice),
      ...(hasPolicy && { policy: await chosenPolicy(choice, needsPolicy) }),
    };
    if (Object.keys(change).length === 0)
      throw new CopysetError('request.invalid', 'Say what to change; `copyset key set --help` lists the options');
    output.rows([await connect(dir).setKey({ accessKeyId, ...change })], columns);
    return exitCodes.ok;
  },
});

export function stateChangeOf({ disable, enable }: Values<'disable' | 'enable'>): { readonly enabled?: boolean } {
  if (disable && enable) throw new CopysetError('request.invalid', '--disable and --enable exclude one another');
  return disable || enable ? { enabled: enable } : {};
}

const remove = defineCommand({
  name: 'key rm',
  text: 'delete an access key and the keys that were created under it',
  arguments: [keyArgument],
  options: ['dir', 'json'],
  question: ({ args: [id] }) => `Delete the access key ${id} and the keys that were created under it?`,
  run: async ({ args: [accessKeyId = ''], options: { dir } }, { connect, output }) => {
    output.rows(await connect(dir).removeKey({ accessKeyId }), columns);
    return exitCodes.ok;
  },
});

const replaceRoot = defineCommand({
  name: 'key replace-root',
  text: 'replace the root key and the secret between nodes at the next start',
  arguments: [],
  options: ['newRootSecretFile', 'keepAdminKeys', 'dir', 'json'],
  run: async ({ options: { newRootSecretFile: path, keepAdminKeys, dir } }, { connect, output }) => {
    const secret = path === undefined ? {} : { secretAccessKey: await readSecret(path) };
    const replacement = await connect(dir).replaceRootKey({ ...secret, ...(keepAdminKeys && { keepAdminKeys }) });
    output.value(replacement, () => `${nextSteps(replacement, path).join('\n')}\n`);
    return exitCodes.ok;
  },
});

function nextSteps(replacement: RootKeyReplacement, path: string | undefined): string[] {
  const { accessKeyId, needsRestart, isWithdrawn, isSaved, nodes, adminKeys, otherSites } = replacement;
  if (isWithdrawn) return ['The replacement is withdrawn. The old root key stays valid.'];
  if (!needsRestart) return ['This site runs with that root key already. Nothing is being replaced.'];
  const names = adminKeys.map((key) => (key.name === key.accessKeyId ? key.name : `${key.accessKeyId} (${key.name})`));
  return [
    !isSaved && `Set root-secret-key-file to ${path} in the configuration of every server of this site.`,
    nodes !== undefined &&
      `Each node stores the key. Run this command with the same secret on all: ${nodes.join(', ')}.`,
    `Stop all servers of this site, and then start them, to use the new root key ${accessKeyId}.`,
    path === undefined &&
      'Afterwards, check that root-key.json in the data directory has this id. Do not repeat the command to check: ' +
        'without a file, it makes another key each time.',
    otherSites.length > 0 &&
      `Do the same with the same secret at these sites: ${otherSites.join(', ')}. ` +
        'Sites with different root keys do not replicate.',
    names.length > 0 &&
      `The start disables these full administrators, and the keys under them, because they could obtain the new ` +
        `root key: ${names.join(', ')}. To keep them, repeat this command with --keep-admin-keys.`,
  ].filter((step) => step !== false);
}

/** A full administrator can create any key, so withholding the S3 actions from it would protect nothing. */
const adminActions = { 'read-only': ['admin:ReadOnly'], full: ['admin:*', 's3:*'] };

export async function chosenPolicy({ policy, adminAccess }: Values<'policy' | 'adminAccess'>, ifMissing: string) {
  if (policy !== undefined && adminAccess !== undefined)
    throw new CopysetError('request.invalid', '--policy and --admin exclude one another');
  if (policy !== undefined) return withoutWrapper(await readTextFile(policy, { isStrict: true }));
  if (adminAccess === undefined) throw new CopysetError('request.invalid', ifMissing);
  const statement = { Effect: 'Allow', Action: adminActions[adminAccess], Resource: '*' };
  return JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
}

/**
 * Extracts the policy from the output of `mc admin policy info`, which wraps it in one JSON object, or in two with
 * `--json`. Any other text is returned unchanged.
 */
function withoutWrapper(text: string): string {
  type Wrapper = { readonly Policy?: unknown; readonly policyInfo?: Wrapper };
  try {
    const printed = JSON.parse(text) as Wrapper;
    const policy = (printed.policyInfo ?? printed).Policy;
    return typeof policy === 'object' && policy !== null ? JSON.stringify(policy) : text;
  } catch {
    return text; // The server reports what is wrong with the text.
  }
}

export const keyCommands: readonly Command[] = [create, importFromMinio, list, set, remove, replaceRoot];
