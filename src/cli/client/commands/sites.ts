/** The `copyset site` commands, which connect sites to a group and change that group. */

import { systemClock } from '../../../base/clock.ts';
import { bytes, readValue } from '../../../base/config/value.ts';
import { cmd, sh } from '../../../base/shell.ts';
import { KiB } from '../../../base/units.ts';
import { type Command, exitCodes } from '../../../clients/terminal/command.ts';
import { printSkew } from '../../../clients/terminal/describe-links.ts';
import { printBytes, printDuration, printTable } from '../../../clients/terminal/print.ts';
import {
  type GroupSiteStatus,
  type GroupStatus,
  type GroupTakeOver,
  limitsOf,
} from '../../../contracts/admin/group-service.ts';
import { defineCommand } from '../options/table.ts';
import { siteVerify } from './verify-sites.ts';

const siteArgument = { name: 'name', text: 'name of the site' };

const invite = defineCommand({
  name: 'site invite',
  text: 'print a one-time invitation with which another site joins the group of this one',
  arguments: [{ name: 'name', text: 'name that the other site gets' }],
  options: ['as', 'replace', 'force', 'dir', 'json'],
  run: async ({ args: [name = ''], options: { as, replace, force, dir } }, { connect, output }) => {
    const admin = connect(dir);
    const invited = await admin.inviteSite({ name, replace, ...(force && { force }), ...(as !== undefined && { as }) });
    const own = (await admin.listSites({})).sites.find(({ state }) => state === 'this-site')?.addresses ?? [];
    const isLocal = own.length > 0 && own.every((address) => /^(127\.|\[::1\]|localhost:)/.test(address));
    output.value(
      invited,
      () =>
        `Run this at site ${name} within ${printDuration(invited.expiresAtMs - systemClock.wallMs())}:\n\n` +
        `  ${sh`copyset site join ${invited.invitation}`}\n\n` +
        'Keep it secret: whoever uses it first gets the root key and all access keys of this group.\n' +
        (isLocal ? `This site listens at ${own.join(', ')}. For other machines, restart it with --site-listen.\n` : ''),
    );
    return exitCodes.ok;
  },
});

const join = defineCommand({
  name: 'site join',
  text: 'join the group that has invited this site; an empty site takes over its root key',
  arguments: [{ name: 'invitation', text: 'what `copyset site invite` printed' }],
  options: ['dir', 'json'],
  run: async ({ args: [invitation = ''], options: { dir } }, { connect, output }) => {
    const group = await connect(dir).joinSite({ invitation });
    output.value(
      group,
      () =>
        `This site has joined the group as ${group.self}.\n` +
        (group.tookRootKey
          ? `It now has the root key of site ${group.home}, which is in root-key.json. The old one no longer works.\n`
          : '') +
        `\n${printGroup(group)}\n` +
        'To replicate a bucket, run this at the site that has it:\n\n' +
        `  ${sh`copyset bucket replicate BUCKET --sites ${group.home},${group.self}`}\n\n` +
        `With an arbiter, \`copyset site protect\` at site ${group.home} protects all buckets of two sites instead.\n`,
    );
    return exitCodes.ok;
  },
});

const list = defineCommand({
  name: 'site ls',
  text: 'list the sites of the group',
  arguments: [],
  options: ['dir', 'json'],
  run: async ({ options: { dir } }, { connect, output }) => {
    const group = await connect(dir).listSites({});
    output.value(group, () => printGroup(group));
    return exitCodes.ok;
  },
});

const remove = defineCommand({
  name: 'site rm',
  text: 'remove a site from the group, even if it is unreachable, or withdraw its invitation',
  arguments: [siteArgument],
  options: ['force', 'dir', 'json'],
  question: ({ args: [name] }) => `Remove site ${name} from the group?`,
  run: async ({ args: [name = ''], options: { force, dir } }, { connect, output }) => {
    const group = await connect(dir).removeSite({ name, ...(force && { force }) });
    output.value(
      group,
      () =>
        `Site ${name} is no longer part of the group. If it had joined, its copies become read-only when it hears of ` +
        'that. It keeps its targets, its edges and the writes that it has not replicated, and still ' +
        'knows the root key and the access keys.' +
        `\n\n${printGroup(group)}`,
    );
    return exitCodes.ok;
  },
});

const leave = defineCommand({
  name: 'site leave',
  text: 'take this site out of its group; it keeps its buckets and keys',
  arguments: [],
  options: ['force', 'dir', 'json'],
  question: () => 'Remove this site from its group?',
  run: async ({ options: { force, dir } }, { connect, output }) => {
    const left = await connect(dir).leaveGroup(force ? { force } : {});
    const advice = `Site ${left.home} did not answer. Run ${cmd`copyset site rm ${left.self}`} there.\n`;
    output.value(
      left,
      () =>
        'This site has left its group. Its copies of replicated buckets are read-only; `copyset status` says how to ' +
        `make them writable.\n${left.isHomeInformed ? '' : advice}`,
    );
    return exitCodes.ok;
  },
});

const takeOver = defineCommand({
  name: 'site take-over',
  text: "make this site the group's home, where access keys and sites are changed; buckets stay where they are",
  arguments: [],
  options: ['force', 'dryRun', 'dir', 'json'],
  run: async ({ options: { force, dryRun, dir } }, { connect, output }) => {
    const move = await connect(dir).takeOverGroup({ force, dryRun });
    output.value(move, () => printTakeOver(move, dryRun));
    return exitCodes.ok;
  },
});

function printTakeOver({ from, to, kind }: GroupTakeOver, isDryRun: boolean): string {
  if (kind === 'none') return `Site ${to} is the group's home already.\n`;
  const moved = `The group's home ${isDryRun ? 'would move' : 'has moved'} from site ${from} to site ${to}.\n`;
  if (kind === 'planned') return moved;
  return (
    `${moved}Site ${from} does not answer${isDryRun ? ', so this needs --force' : ''}. Its last changes of access ` +
    'keys may be missing until it returns. Check with `copyset key ls` that no revoked key is left.\n'
  );
}

export const rateArgument = { name: 'rate', text: 'bytes per second, such as 100MiB, or `off`' };

export function readRate(rate: string): { readonly bytesPerSecond?: number } {
  return rate === 'off' ? {} : { bytesPerSecond: readValue(bytes(KiB, 2 ** 40), rate.replace(/\/s$/, ''), 'rate') };
}

const limit = defineCommand({
  name: 'site limit',
  text: 'limit the bandwidth of replication between this site and another, in each direction',
  arguments: [siteArgument, rateArgument],
  options: ['dir', 'json'],
  run: async ({ args: [name = '', rate = ''], options: { dir } }, { connect, output }) => {
    const group = await connect(dir).limitSite({ name, ...readRate(rate) });
    output.value(group, () => printGroup(group));
    return exitCodes.ok;
  },
});

const protect = defineCommand({
  name: 'site protect',
  text: "make two sites the standby of each other's buckets, with automatic failover",
  arguments: [{ name: 'sites...', text: 'names of the two sites, if the group has more', optional: true }],
  options: ['stopProtecting', 'force', 'dir', 'json'],
  run: async ({ args: sites, options: { stopProtecting: stop, force, dir } }, { connect, output }) => {
    const group = await connect(dir).protectSites({ sites, stop, force });
    const effect = stop
      ? 'The sites are no longer a protected pair. Their buckets keep the standby that they have.\n'
      : 'The sites are a protected pair: one is active, and the other takes over if that one is lost.\n' +
        '`copyset status` says when the standby is ready. While one site is away, the other accepts writes alone.\n' +
        'S3 clients can delete the buckets of the pair once they are empty.\n';
    output.value(group, () => `${effect}\n${printGroup(group)}`);
    return exitCodes.ok;
  },
});

function printGroup({ self, home, activeSite, sites, invitations, problems }: GroupStatus): string {
  const withRoles = ({ name }: GroupSiteStatus) => {
    const roles = [...(name === home ? ['home'] : []), ...(name === activeSite ? ['active'] : [])];
    return roles.length === 0 ? name : `${name} (${roles.join(', ')})`;
  };
  const printLimits = (site: GroupSiteStatus) =>
    limitsOf(site, self)
      .map(({ setBy, bytesPerSecond }) => `${printBytes(bytesPerSecond)}/s (set by ${setBy})`)
      .join(', ');
  const nowMs = systemClock.wallMs();
  const standbyColumn = { head: 'PROTECTED BY', cell: ({ standby }: GroupSiteStatus) => standby ?? '' };
  const table = printTable<GroupSiteStatus>(
    [
      { head: 'SITE', cell: withRoles },
      { head: 'STATE', cell: ({ state }) => state.replace('-', ' ') },
      {
        head: 'LAST CONTACT',
        cell: ({ lastContactMs: ms }) => (ms ? `${printDuration(Math.max(0, nowMs - ms))} ago` : ''),
      },
      { head: 'CLOCK', cell: ({ clockSkewMs }) => (clockSkewMs === undefined ? '' : printSkew(clockSkewMs)) },
      { head: 'LIMIT', cell: printLimits },
      ...(sites.some(({ standby }) => standby !== undefined) ? [standbyColumn] : []),
      { head: 'ADDRESSES', cell: ({ addresses }) => addresses.join(', ') },
    ],
    sites,
  );
  const notes = [
    ...invitations.map(({ name, expiresAtMs }) => `${name} is invited for ${printDuration(expiresAtMs - nowMs)} more.`),
    ...problems,
  ];
  return table + notes.map((note) => `\n${note}\n`).join('');
}

export const siteCommands: readonly Command[] = [
  invite,
  join,
  list,
  remove,
  leave,
  takeOver,
  protect,
  limit,
  siteVerify,
];
