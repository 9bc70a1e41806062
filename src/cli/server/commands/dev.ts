import { CopysetError } from '../../../base/errors.ts';
import { sh } from '../../../base/shell.ts';
import { exitCodes } from '../../../clients/terminal/command.ts';
import { printDuration } from '../../../clients/terminal/print.ts';
import type { Terminal } from '../../../clients/terminal/terminal.ts';
import { countDevMembers, countDevNodes, countDevSites } from '../../../contracts/admin/dev-site.ts';
import type { ServerOptions } from '../../../server/running-server.ts';
import { serverOptions } from '../../../server/server-options.ts';
import { reachable } from '../../common/connect-s3.ts';
import { signInLink, withStablePort } from '../dev-console.ts';
import type { ReadyNode } from '../dev-site/messages.ts';
import type { FleetSize } from '../dev-site/run-fleet.ts';
import type { RunningSite } from '../dev-site/run-group.ts';
import type { RunningNode } from '../dev-site/run-site.ts';
import { defineCommand, devOptionNames } from '../options.ts';
import { runServer, withSavedAddresses } from '../serving.ts';
import { welcome, welcomeToFleet, welcomeToGroup, welcomeToSite } from './welcome.ts';

const volumesPerNode = 2;

export const dev = defineCommand({
  name: 'dev',
  text: 'create a store on this machine, or open it again, and serve it over S3',
  arguments: [],
  options: ['config', 'json', ...devOptionNames],
  inFile: devOptionNames,
  run: async (
    { options: { nodes, sites, edges, edgeBudget, restartAfterMs, json, ...values }, origins },
    { terminal },
  ) => {
    const given = await serverOptions(values);
    const servers = Math.max(1, nodes ?? countDevNodes(given.directory), sites ?? countDevSites(given.directory));
    const hasDefaultPorts = origins.listen === 'default' && origins.adminListen === 'default';
    const options = hasDefaultPorts ? await withStablePort(given, servers) : given;
    const memberCount = edges ?? countDevMembers(options.directory);
    if (memberCount > 0) {
      if (servers > 1 || nodes !== undefined) {
        const advice = 'To give such a site a fleet, start it without --edges and use `copyset edge add`';
        throw new CopysetError('request.invalid', `--edges cannot be combined with --nodes or --sites. ${advice}`);
      }
      await runEdges(singleStore(options), { memberCount, budgetBytes: edgeBudget, json }, terminal);
      return exitCodes.ok;
    }
    if ((sites !== undefined && sites > 1) || (nodes === undefined && countDevSites(options.directory) > 0)) {
      if (nodes !== undefined || options.catalog !== undefined) {
        const advice = 'To connect sites of several nodes, start each one and use `copyset site invite`';
        throw new CopysetError('request.invalid', `--sites cannot be combined with --nodes or --catalog. ${advice}`);
      }
      await runSites(options, { siteCount: sites ?? countDevSites(options.directory), json }, terminal);
      return exitCodes.ok;
    }
    const nodeCount = nodes ?? countDevNodes(options.directory);
    if (nodeCount > 0) {
      const volumes = origins.volumes === 'default' && nodeCount > 1 ? volumesPerNode : options.volumes;
      await runNodes({ ...options, volumes }, { nodeCount, restartAfterMs, json }, terminal);
      return exitCodes.ok;
    }
    return runServer(await withSavedAddresses(singleStore(options), origins), {
      terminal,
      onReady: async (running) => {
        const server = { ...running, consoleLink: await signInLink(running) };
        terminal.out(json ? jsonLine(describe(server)) : welcome(server, options));
      },
      onFailure: ({ message }) => terminal.err(`copyset: ${message}. Restarting the store.\n`),
    });
  },
});

function singleStore(options: ServerOptions): ServerOptions {
  // A node that joins a site needs the master key of the other nodes.
  return { ...options, createsMasterKey: options.catalog === undefined };
}

type SiteSettings = { readonly nodeCount: number; readonly restartAfterMs: number; readonly json: boolean };

async function runNodes(options: ServerOptions, settings: SiteSettings, terminal: Terminal): Promise<void> {
  const { runSite } = await import('../dev-site/run-site.ts');
  const { restartAfterMs, json } = settings;
  const print = (value: object, text: string) => terminal.out(json ? jsonLine(value) : text);
  const pause = printDuration(restartAfterMs);
  await runSite(options, {
    ...settings,
    onReady: (nodes) => {
      // Every node lists the volumes in storage engines.
      const volumes = new Map(nodes.flatMap((node) => node.volumes.map((volume) => [volume.id, volume])));
      const site = { ...(nodes[0] as RunningNode), volumes: [...volumes.values()] };
      print({ ...describe(site), nodes: nodes.map(describeNode) }, welcomeToSite(site, nodes, options, pause));
    },
    onDown: (node, reason) =>
      print(
        { event: 'down', ...describeNode(node), reason, restartAfterMs },
        `${node.name} ${reason}. It starts again in ${pause}.\n`,
      ),
    onUp: (node) =>
      print(
        { event: 'up', ...describeNode(node) },
        `${node.name} is back at ${reachable(node.endpoint)}, with process id ${node.pid}.\n`,
      ),
  });
}

async function runSites(
  options: ServerOptions,
  { siteCount, json }: { readonly siteCount: number; readonly json: boolean },
  terminal: Terminal,
): Promise<void> {
  const { runGroup } = await import('../dev-site/run-group.ts');
  const print = (value: object, text: string) => terminal.out(json ? jsonLine(value) : text);
  const describeSite = ({ name, endpoint, dir, pid }: RunningSite) => ({ name, endpoint, dir, pid });
  await runGroup(options, {
    siteCount,
    onReady: (sites, bucket) => {
      const home = sites[0] as RunningSite;
      print(
        { ...describe(home), bucket, sites: sites.map(describeSite) },
        welcomeToGroup(home, { sites, bucket }, options),
      );
    },
    onDown: (site, reason) =>
      print(
        { event: 'down', ...describeSite(site), reason },
        `Site ${site.name} ${reason}. Start it again with: ${sh`copyset dev --dir ${site.dir}`}\n`,
      ),
  });
}

async function runEdges(
  options: ServerOptions,
  { json, ...size }: FleetSize & { readonly json: boolean },
  terminal: Terminal,
): Promise<void> {
  const { runFleet } = await import('../dev-site/run-fleet.ts');
  const print = (value: object, text: string) => terminal.out(json ? jsonLine(value) : text);
  await runFleet(options, {
    ...size,
    onReady: (fleet) => {
      const { site, bucket, edge, members } = fleet;
      print({ ...describe(site), pid: site.pid, bucket, edge, members }, welcomeToFleet(fleet, options));
    },
    onDown: (down) =>
      print({ event: 'down', ...down }, `${down.name} ${down.reason}. Start it again with: ${down.command}\n`),
  });
}

function jsonLine(value: object): string {
  return `${JSON.stringify(value)}\n`;
}

function describe(server: ReadyNode): object {
  const { endpoint, admin, console, consoleLink, metrics, accessKeyId, secretAccessKey, volumes } = server;
  const known = volumes.map(({ id, path }) => ({ id, path }));
  const urls = { endpoint, admin, console, consoleLink, metrics };
  return { ...urls, accessKeyId, secretAccessKey, pid: process.pid, volumes: known };
}

function describeNode({ name, endpoint, pid }: RunningNode): object {
  return { name, endpoint, pid };
}
