/** Runs `copyset key import`: shows the plan, and creates the keys if the operator agrees. */

import { eachBounded } from '../../../base/async/promises.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { type CommandContext, type ExitCode, exitCodes } from '../../../clients/terminal/command.ts';
import { type Column, printLine, printTable } from '../../../clients/terminal/print.ts';
import type { AdminService } from '../../../contracts/admin/contract.ts';
import { isWellKnown } from '../../../contracts/s3/access-key-syntax.ts';
import type { Call } from '../options/table.ts';
import { type PlannedKey, planKeys } from './plan-keys.ts';
import { readExport } from './read-export.ts';

export async function importKeys(
  { args: [path = ''], options }: Call<'minioRoot' | 'dryRun' | 'yes' | 'dir'>,
  { connect, confirm, output }: CommandContext,
): Promise<ExitCode> {
  const iam = await readExport(path);
  const admin = connect(options.dir);
  const plan = planKeys(iam, { existing: await admin.listKeys({}), minioRoot: options.minioRoot });
  const hasWork = plan.some(isNew);
  const imported = hasWork && !options.dryRun && (options.yes || (await confirm(describe(plan))));
  const keys = imported ? await createKeys(admin, plan) : plan;
  const isPreview = hasWork && !imported;
  const end = isPreview ? 'Nothing was changed. To import these keys, run the command with --yes.' : summary(keys);
  output.value({ imported, keys: keys.map(withoutSecret) }, () => `${describe(keys)}\n${end}\n`);
  const needsAttention = (isPreview && !options.dryRun) || keys.some(({ problems }) => problems.length > 0);
  return needsAttention ? exitCodes.notMet : exitCodes.ok;
}

function isNew({ result }: PlannedKey): boolean {
  return result === 'active' || result === 'disabled';
}

/** For a new key, the server reads the names of all others. Calls that arrive together share that work. */
const inParallel = { atOnce: 64, maxBytes: 64, bytesOf: () => 1 };

/** A disabled key is created as such, so an import that is interrupted leaves no key with too many rights. */
async function createKeys(admin: AdminService, plan: readonly PlannedKey[]): Promise<PlannedKey[]> {
  const refusals = new Map<string, string>();
  const create = async ({ accessKeyId, secretAccessKey, name, policy, parent, result }: PlannedKey) => {
    if (parent !== undefined && refusals.has(parent))
      return void refusals.set(accessKeyId, `its user ${parent} is refused`);
    const key = { accessKeyId, secretAccessKey, name, policy, enabled: result === 'active', ...(parent && { parent }) };
    await admin.createKey(key).catch((error: unknown) => {
      if (!isCopysetError(error, 'already_exists', 'request.invalid')) throw error;
      refusals.set(accessKeyId, error.message);
    });
  };
  const { users = [], accounts = [] } = Object.groupBy(plan.filter(isNew), ({ parent }) =>
    parent === undefined ? 'users' : 'accounts',
  );
  for (const keys of [users, accounts]) await eachBounded(keys, inParallel, create);
  return plan.map((key) => {
    const refusal = refusals.get(key.accessKeyId);
    return refusal === undefined ? key : { ...key, result: 'refused', problems: [refusal] };
  });
}

function hasWellKnownSecret({ accessKeyId, secretAccessKey }: PlannedKey): boolean {
  return isWellKnown(accessKeyId, secretAccessKey);
}

function withoutSecret(key: PlannedKey) {
  const { accessKeyId, name, parent, result, problems, policy } = key;
  return { accessKeyId, name, parent, result, problems, policy, hasWellKnownSecret: hasWellKnownSecret(key) };
}

const columns: readonly Column<PlannedKey>[] = [
  { head: 'ACCESS KEY ID', cell: ({ accessKeyId }) => accessKeyId },
  { head: 'NAME', cell: ({ name }) => name },
  { head: 'CREATED UNDER', cell: ({ parent }) => parent ?? '' },
  {
    head: 'RESULT',
    cell: (key) => (key.result === 'disabled' && !key.isEnabledInMinio ? 'disabled, as in MinIO' : key.result),
  },
];

function describe(keys: readonly PlannedKey[]): string {
  const lines = keys.flatMap(({ accessKeyId, problems }) => problems.map((problem) => `${accessKeyId}: ${problem}`));
  if (keys.some(({ result, problems }) => result === 'disabled' && problems.length > 0))
    lines.push(
      'A new key with a problem that is named above is disabled, which also stops the keys under it.',
      'Review it with `copyset key ls --json`, and then run `copyset key set ID --enable`, if needed with --policy.',
    );
  for (const { accessKeyId } of keys.filter(hasWellKnownSecret))
    lines.push(`Warning: ${accessKeyId} has a secret that attackers try first. Give its application a new key.`);
  return [printTable(columns, keys), ...lines.map(printLine)].join('\n');
}

function summary(keys: readonly PlannedKey[]): string {
  return `Imported ${keys.filter(isNew).length} of ${keys.length} keys. Delete the file, because it has their secrets.`;
}
