/** The commands that create a site with managed etcd, add nodes to it, and replace its key or its addresses. */
import { resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { sh } from '../../../base/shell.ts';
import { type Command, type CommandContext, exitCodes } from '../../../clients/terminal/command.ts';
import { parseSiteKey } from '../../../contracts/admin/site-key.ts';
import { refuseUnexpandedSiteKey } from '../../../contracts/options/unexpanded.ts';
import { refuseRemote } from '../../common/connect-admin.ts';
import { defineCommand, keptOptionNames } from '../options.ts';
import { serveDefaults } from './serve.ts';

const nodeOptions = [...keptOptionNames, 'nodeName'] as const;
const storeOptions = ['replicas', 'rootAccessKeyId', 'rootSecretKey', 'rootSecretKeyFile'] as const;
const defaults = { ...serveDefaults, listen: { host: '0.0.0.0', port: 9000 } };

const nodeInit = defineCommand({
  name: 'node init',
  text: 'create a site with this machine, or its stopped single server, as the first node, and print an invitation',
  arguments: [],
  options: [...nodeOptions, ...storeOptions, 'noStart', 'dir', 'config', 'json'],
  fromServerFile: [...nodeOptions, ...storeOptions],
  defaults,
  run: async (call, context) => {
    refuseRemote(context, 'node init');
    const { runInit } = await import('../new-node/set-up.ts');
    await runInit(call, context);
    return exitCodes.ok;
  },
});

const nodeJoin = defineCommand({
  name: 'node join',
  text: 'add this machine and its disks to a site',
  arguments: [{ name: 'invitation', text: 'from `node init` or `node invite`; `-` reads it from the standard input' }],
  options: [...nodeOptions, 'noStart', 'force', 'dir', 'config', 'json'],
  fromServerFile: nodeOptions,
  defaults,
  run: async (call, context) => {
    refuseRemote(context, 'node join');
    const { runJoin } = await import('../new-node/set-up.ts');
    await runJoin(call, await secretFrom(call.args[0] ?? '', context), context);
    return exitCodes.ok;
  },
});

const nodeInvite = defineCommand({
  name: 'node invite',
  text: 'print an invitation with which machines can join for an hour, and end the previous one',
  arguments: [],
  options: ['dir', 'json'],
  run: async ({ options }, context) => {
    refuseRemote(context, 'node invite');
    const { requestInvitation } = await import('../../../store/offline/node-setup.ts');
    const invited = await requestInvitation(resolve(options.dir), {});
    const advice = `On each new machine, run this within an hour:

  ${sh`copyset node join ${invited.invitation} --volumes PATH,...`}

Whoever has the invitation can take over the site. Earlier invitations no longer work.
`;
    context.output.value(invited, () => advice);
    return exitCodes.ok;
  },
});

const nodeRekey = defineCommand({
  name: 'node rekey',
  text: 'lock out a stolen node: make a new site key or enter it here, for the next start of this node',
  arguments: [
    {
      name: 'key',
      text: 'the key that this command printed on another node; `-` reads it from the standard input',
      optional: true,
    },
  ],
  options: ['dir', 'json'],
  run: async ({ args: [given], options }, context) => {
    refuseRemote(context, 'node rekey');
    const directory = resolve(options.dir);
    const entered = given === undefined ? undefined : parseSiteKey(await secretFrom(given, context), 'This');
    if (entered !== undefined) refuseUnexpandedSiteKey(entered);
    const { stageSiteKey } = await import('../../../store/offline/node-setup.ts');
    const { node, siteKey, otherNodes } = await stageSiteKey(directory, entered);
    const saved = `Node ${node} uses the new site key from its next start.`;
    context.output.value({ node, siteKey, otherNodes }, () =>
      entered === undefined
        ? `${saved}\n\n${rekeySteps(siteKey, otherNodes)}`
        : `${saved} When all nodes have it, stop all of them, and start them again.\n`,
    );
    return exitCodes.ok;
  },
});

const nodeReconnect = defineCommand({
  name: 'node reconnect',
  text: 'tell this node where the nodes of its site are, after most of them have got new addresses',
  arguments: [{ name: 'addresses', text: 'the new addresses of all nodes, as `HOST,...` or `HOST:NODE_PORT,...`' }],
  options: ['dir', 'json'],
  run: async ({ args: [given = ''], options }, context) => {
    refuseRemote(context, 'node reconnect');
    const directory = resolve(options.dir);
    const { reconnectNode } = await import('../../../store/offline/node-setup.ts');
    const addresses = await reconnectNode(directory, given.split(','));
    const next =
      'If this data directory was copied, the old machine must be gone for good before you restart this node. ' +
      'If both run, acknowledged writes can be lost.\n' +
      'Run the same command on the other nodes. Restart each node when its machine has the new address.';
    context.output.value(
      { addresses },
      () => `This node will look for its site at ${addresses.join(', ')}.\n${next}\n`,
    );
    return exitCodes.ok;
  },
});

function rekeySteps(siteKey: string, otherNodes: readonly string[]): string {
  return `1. Enter it on every other node that you trust (the site has: ${otherNodes.join(', ') || 'none'}), over SSH or
   another way that the thief cannot read. With Kubernetes, also put it into the Secret.

     ${sh`copyset node rekey ${siteKey}`}

2. Stop all nodes, and start them again. Until then, the old key works. Nodes with different keys refuse each other.
   With \`tls: site\`, clients then fail until they have the new tls/authority.pem from a data directory.
3. The thief also has the root key. Replace it and the access keys, as docs/operating/replace-secrets.md describes.
`;
}

/** Other users of the machine can see arguments, so a secret can also come from the standard input. */
async function secretFrom(argument: string, { terminal }: CommandContext): Promise<string> {
  if (argument !== '-') return argument;
  if (terminal.readLine === undefined) return await text(process.stdin);
  terminal.err('Paste it here: ');
  return await terminal.readLine();
}

export const newNodeCommands: readonly Command[] = [nodeInit, nodeJoin, nodeInvite, nodeRekey, nodeReconnect];
