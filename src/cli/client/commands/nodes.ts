import { CopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { type Command, type CommandContext, type ExitCode, exitCodes } from '../../../clients/terminal/command.ts';
import { describeEstimate } from '../../../clients/terminal/describe-job.ts';
import { type Column, printBytes, printCount, printTable } from '../../../clients/terminal/print.ts';
import { type CatalogDatabase, type CatalogMember, describeMember } from '../../../contracts/admin/catalog-database.ts';
import type { AdminService, JobProgress, StoreStatus } from '../../../contracts/admin/contract.ts';
import { describeManaged } from '../../../contracts/admin/managed-members.ts';
import type { NodeStatus } from '../../../contracts/admin/site-status.ts';
import { followProgress } from '../../common/progress.ts';
import { defineCommand } from '../options/table.ts';
import { nodeWait } from './node-wait.ts';

/** Prints the table of nodes, and which failures the site survives. */
export function printNodes({ node: asked, nodes = [], database, survives, volumes }: StoreStatus): string {
  const volumesOf = ({ name }: NodeStatus) => volumes.filter(({ node }) => node === name);
  const usedOn = (node: NodeStatus) => volumesOf(node).reduce((sum, { usedBytes }) => sum + usedBytes, 0);
  const notesOf = ({
    name,
    isCoordinator,
    isInMaintenance,
    disks,
    hasWrongClock,
    awaitsStart,
    isLeftOut,
    address,
  }: NodeStatus) => [
    awaitsStart && `joined at ${address}, not started`,
    isLeftOut && 'missing since the recovery',
    disks !== 'active' && disks !== 'none' && disks,
    isInMaintenance && 'in maintenance',
    hasWrongClock && 'wrong clock',
    name === asked && 'this node',
    isCoordinator && 'coordinator',
  ];
  const levels = (['zone', 'rack'] as const).filter((level) => nodes.some((node) => node[level] !== undefined));
  const weights = new Set(nodes.flatMap(({ backend }) => backend?.weight ?? []));
  const weight = {
    head: 'WEIGHT',
    cell: ({ backend }: NodeStatus) => String(backend?.weight ?? '-'),
    right: true,
  } as const;
  const columns: readonly Column<NodeStatus>[] = [
    { head: 'NODE', cell: ({ name }) => name },
    { head: 'STATE', cell: ({ state }) => state },
    ...levels.map((level) => ({ head: level.toUpperCase(), cell: (node: NodeStatus) => node[level] ?? '-' })),
    { head: 'VOLUMES', cell: (node) => printCount(volumesOf(node).length), right: true },
    { head: 'USED', cell: (node) => (node.state === 'up' ? printBytes(usedOn(node)) : '-'), right: true },
    ...(weights.size > 1 ? [weight] : []),
    { head: 'VERSION', cell: ({ version }) => version },
    { head: 'ENDPOINT', cell: ({ endpoint }) => endpoint },
    { head: '', cell: (node) => notesOf(node).filter(Boolean).join(', ') },
  ];
  return `${printTable(columns, nodes)}\n${printDatabase(database)}${oneSentencePerLine(survives?.summary ?? '')}`;
}

function printDatabase(database: CatalogDatabase | undefined): string {
  if (database === undefined) return '';
  const columns: readonly Column<CatalogMember>[] = [
    { head: database.engine.toUpperCase(), cell: ({ name }) => name },
    { head: 'STATE', cell: ({ state, damage }) => (damage === undefined ? state : `${state}, damaged`) },
    ...(database.engine === 'etcd' ? [{ head: 'ADDRESS', cell: ({ address }: CatalogMember) => address }] : []),
    {
      head: 'MACHINE OF',
      cell: ({ nodes, isMachineUnknown }) => (isMachineUnknown ? 'unknown' : nodes.join(', ') || '-'),
    },
  ];
  const managed = database.managed === undefined ? '' : oneSentencePerLine(describeManaged(database.managed));
  return `${printTable(columns, database.members)}\n${managed}`;
}

function oneSentencePerLine(text: string): string {
  return `${text.replaceAll('. ', '.\n')}\n`;
}

const nodeLs = defineCommand({
  name: 'node ls',
  text: 'list the nodes of the site',
  arguments: [],
  options: ['dir', 'json'],
  run: async ({ options }, { connect, output }) => {
    const status = await connect(options.dir).status({});
    const alone = 'This store runs on one machine and has no nodes.\n';
    output.value(status.nodes ?? [], () => (status.nodes === undefined ? alone : printNodes(status)));
    return exitCodes.ok;
  },
});

const nodeArgument = { name: 'node', text: 'name from `node ls`' };

type Change = {
  readonly input: Parameters<AdminService['estimateNodeChange']>[0];
  readonly start: (service: AdminService) => AsyncIterable<JobProgress>;
  /** Returns the advice that the operator gets after the job has succeeded. */
  readonly next: (status: StoreStatus) => string;
};

async function runChange(
  { input, start, next }: Change,
  { dir, dryRun }: { readonly dir: string; readonly dryRun: boolean },
  context: CommandContext,
): Promise<ExitCode> {
  const service = context.connect(dir);
  const estimate = await service.estimateNodeChange(input);
  if (dryRun) {
    context.output.value(estimate, () => `${describeEstimate(estimate)}\nNothing was changed.\n`);
    return exitCodes.ok;
  }
  if (!context.output.lines) context.output.note(describeEstimate(estimate));
  const code = await followProgress(start(service), context);
  if (code === exitCodes.ok && !context.output.lines) context.output.note(next(await service.status({})));
  return code;
}

function stopAndForget(node: string, { database }: StoreStatus): string {
  const next = `Stop it, and run ${cmd`copyset node forget ${node}`} to remove it from the site.`;
  if (database?.managed !== undefined) return next;
  const member = database?.members.find(({ nodes }) => nodes.includes(node));
  const unplaced = database?.members.find(({ isMachineUnknown }) => isMachineUnknown);
  if (database !== undefined && member === undefined && unplaced !== undefined)
    return `${next} Its machine may also run ${describeMember(database, unplaced)}; check before you switch it off.`;
  if (database === undefined || member === undefined) return next;
  return `${next} Its machine also runs ${describeMember(database, member)}; replace that before you switch it off.`;
}

const nodeDrain = defineCommand({
  name: 'node drain',
  text: 'move all copies away from a node, so that it can be removed',
  arguments: [nodeArgument],
  options: ['undo', 'force', 'dryRun', 'dir', 'json'],
  run: ({ args: [node = ''], options }, context) => {
    const input = { change: 'drain', node, undo: options.undo, force: options.force };
    const next = (status: StoreStatus) =>
      input.undo ? `Node ${node} stores copies again.` : `Node ${node} is empty. ${stopAndForget(node, status)}`;
    return runChange(
      { input, start: (service) => service.drainNode({ node, undo: input.undo, force: options.force }), next },
      options,
      context,
    );
  },
});

const nodeReplace = defineCommand({
  name: 'node replace',
  text: 'move or restore the copies of an old node, once the new one has joined, and remove its disks',
  arguments: [
    { name: 'old', text: 'name of the old node, which may be up or down' },
    { name: 'new', text: 'name of the new node; by default the same, for a machine with new disks', optional: true },
  ],
  options: ['force', 'dryRun', 'dir', 'json'],
  run: ({ args: [node = '', by = node], options }, context) => {
    const next = (status: StoreStatus) =>
      by !== node && status.nodes?.some(({ name }) => name === node)
        ? `Node ${node} has no disks any more. ${stopAndForget(node, status)}`
        : `Node ${node} was replaced.`;
    const start = (service: AdminService) => service.replaceNode({ node, by, force: options.force });
    return runChange({ input: { change: 'replace', node, by, force: options.force }, start, next }, options, context);
  },
});

const nodeForget = defineCommand({
  name: 'node forget',
  text: 'remove a node that is down from the site, after restoring its copies on the others',
  arguments: [nodeArgument],
  options: ['dryRun', 'dir', 'json'],
  question: ({ args: [node] }) => `Remove node ${node} from the site for good?`,
  run: ({ args: [node = ''], options }, context) => {
    const start = (service: AdminService) => service.forgetNode({ node });
    const next = () => `Node ${node} is no longer part of the site.`;
    return runChange({ input: { change: 'forget', node }, start, next }, options, context);
  },
});

const nodeMaintenance = defineCommand({
  name: 'node maintenance',
  text: 'check that a node can be stopped, and keep the site from giving it up however long it is down',
  arguments: [
    { name: 'state', text: 'on or off' },
    { name: 'node', text: 'name from `node ls`; by default all nodes, without the check', optional: true },
  ],
  options: ['force', 'dir', 'json'],
  run: async ({ args: [first = '', second], options }, { connect, output }) => {
    // `node maintenance NODE on` is accepted too, because people write it either way.
    const [state, node] = second === 'on' || second === 'off' ? [second, first] : [first, second];
    if (state !== 'on' && state !== 'off')
      throw new CopysetError('request.invalid', `say on or off, as in ${cmd`copyset node maintenance on ${first}`}`);
    const survives = await connect(options.dir).setMaintenance({
      isOn: state === 'on',
      ...(node && { node }),
      force: options.force,
    });
    const subject = node === undefined ? 'All nodes are' : `Node ${node} is`;
    const isSpare = Math.min(survives.nodesForReads, survives.nodesForWrites) >= 0;
    const lead = isSpare ? 'You can stop it now. While it is down' : 'Without its machine';
    const whileDown = node === undefined ? '' : ` ${lead}:\n${survives.summary}`;
    const text = state === 'on' ? `${subject} in maintenance.${whileDown}` : `${subject} out of maintenance.`;
    output.value({ node, isInMaintenance: state === 'on', survives }, () => oneSentencePerLine(text));
    return exitCodes.ok;
  },
});

function formatCommand(name: Command['name'], text: string, enable: boolean): Command {
  return defineCommand({
    name,
    text,
    arguments: [],
    options: ['dir', 'json'],
    run: async ({ options }, { connect, output }) => {
      const levels = await connect(options.dir).formatLevel({ enable });
      const more =
        levels.available > levels.enabled
          ? `\`copyset format enable\` raises it to ${levels.available}; older versions then refuse the store.`
          : 'There are no newer formats to enable.';
      output.value(levels, () => `The store has format level ${levels.enabled}. ${more}\n`);
      return exitCodes.ok;
    },
  });
}

export const nodeCommands: readonly Command[] = [
  nodeLs,
  nodeDrain,
  nodeReplace,
  nodeForget,
  nodeMaintenance,
  nodeWait,
  formatCommand('format show', 'show which storage formats the store may write', false),
  formatCommand('format enable', 'allow the storage formats of this version; this ends the way back', true),
];
