/** The `copyset role` commands, which manage roles and who may assume them. */

import { CopysetError } from '../../../base/errors.ts';
import { readAuthorities } from '../../../base/net/authorities-file.ts';
import { readTextFile } from '../../../base/text/text-file.ts';
import { type Command, exitCodes } from '../../../clients/terminal/command.ts';
import { describeMembers } from '../../../clients/terminal/describe-role.ts';
import type { Column } from '../../../clients/terminal/print.ts';
import type { RoleStatus, RoleTrust } from '../../../contracts/admin/role-service.ts';
import type { Values } from '../options/table.ts';
import { defineCommand } from '../options/table.ts';
import { chosenPolicy, stateChangeOf, stateColumn } from './keys.ts';
import { limitChangeOf, limitOptions, limitsColumn } from './teams.ts';

const columns: readonly Column<RoleStatus>[] = [
  { head: 'NAME', cell: ({ name }) => name },
  stateColumn,
  { head: 'ARN', cell: ({ arn }) => arn },
  { head: 'ISSUER', cell: ({ issuer }) => issuer ?? '' },
  { head: 'FOR', cell: describeMembers },
  limitsColumn,
];

const roleArgument = { name: 'name', text: 'name of the role' };
const trustOptions = [
  'roleGroups',
  'roleSubjects',
  'roleKeys',
  'roleIssuer',
  'roleAudiences',
  'groupsClaim',
  'issuerCa',
  'issuerKeys',
  'maxSessionMs',
] as const;

const create = defineCommand({
  name: 'role create',
  text: 'create a role, which people, pods and access keys use through temporary credentials',
  arguments: [roleArgument],
  options: ['policy', 'adminAccess', ...trustOptions, ...limitOptions, 'dir', 'json'],
  run: async ({ args: [name = ''], options }, { connect, output }) => {
    const policy = await chosenPolicy(options, 'Give the policy of the role with --policy FILE, or use --admin');
    const input = { name, policy, ...(await trustOf(options)), ...limitChangeOf(options) };
    output.rows([await connect(options.dir).createRole(input)], columns);
    return exitCodes.ok;
  },
});

const list = defineCommand({
  name: 'role ls',
  text: 'list the roles; --json includes their policies',
  arguments: [],
  options: ['dir', 'json'],
  run: async ({ options: { dir } }, { connect, output }) => {
    output.rows(await connect(dir).listRoles({}), columns);
    return exitCodes.ok;
  },
});

const set = defineCommand({
  name: 'role set',
  text: "change, disable or enable a role; the given groups, subjects or keys replace the role's, and '' leaves none",
  arguments: [roleArgument],
  options: [
    'disable',
    'enable',
    'policy',
    'adminAccess',
    ...trustOptions,
    ...limitOptions,
    'endSessions',
    'dir',
    'json',
  ],
  run: async ({ args: [name = ''], options }, { connect, output }) => {
    const hasPolicy = options.policy !== undefined || options.adminAccess !== undefined;
    const change = {
      ...stateChangeOf(options),
      ...(await trustOf(options)),
      ...limitChangeOf(options),
      ...(hasPolicy && { policy: await chosenPolicy(options, '') }),
      ...(options.endSessions && { endSessions: true }),
    };
    if (Object.keys(change).length === 0)
      throw new CopysetError('request.invalid', 'Say what to change; `copyset role set --help` lists the options');
    output.rows([await connect(options.dir).setRole({ name, ...change })], columns);
    return exitCodes.ok;
  },
});

const remove = defineCommand({
  name: 'role rm',
  text: 'delete a role, which ends its sessions',
  arguments: [roleArgument],
  options: ['dir', 'json'],
  question: ({ args: [name] }) => `Delete the role ${name} and end its sessions?`,
  run: async ({ args: [name = ''], options: { dir } }, { connect, output }) => {
    output.rows(await connect(dir).removeRole({ name }), columns);
    return exitCodes.ok;
  },
});

/** Returns only the fields that were given. */
async function trustOf(options: Values<(typeof trustOptions)[number]>): Promise<Partial<RoleTrust>> {
  const trust = {
    groups: options.roleGroups,
    subjects: options.roleSubjects,
    accessKeys: options.roleKeys,
    issuer: options.roleIssuer,
    audiences: options.roleAudiences,
    groupsClaim: options.groupsClaim,
    ca: options.issuerCa === 'none' ? '' : options.issuerCa && (await readAuthorities(options.issuerCa)),
    jwks: options.issuerKeys && (await readTextFile(options.issuerKeys, { isStrict: true })),
    maxSessionSeconds: options.maxSessionMs && Math.round(options.maxSessionMs / 1000),
  };
  return Object.fromEntries(Object.entries(trust).filter(([, value]) => value !== undefined));
}

export const roleCommands: readonly Command[] = [create, list, set, remove];
