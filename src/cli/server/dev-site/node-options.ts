/** Derives the options of each node from the options of `copyset dev --nodes`. */

import { CopysetError } from '../../../base/errors.ts';
import { devNodeDirectory, devNodeNames } from '../../../contracts/admin/dev-site.ts';
import { placesOf } from '../../../contracts/options/initial-volumes.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import type { ListenAddress, ServerOptions } from '../../../server/running-server.ts';

export type NodeOptions = ServerOptions & { readonly nodeName: string };

const maxPort = 65_535;

/** Rejects options that cannot apply to several nodes on one machine. */
export function optionsOfNodes(site: ServerOptions, count: number): NodeOptions[] {
  if (site.nodeName !== undefined || site.nodeAddress !== undefined)
    throw new CopysetError(
      'request.invalid',
      'with --nodes, node-name and node-address are chosen for you; remove them',
    );
  if (site.volumes === 0 || placesOf(site.volumes).some(({ path }) => !isUrl(path))) {
    const advice = 'give the number of volumes for each node, or URLs of storage engines';
    throw new CopysetError('request.invalid', `with --nodes, volumes cannot be 0 or a list of paths; ${advice}`);
  }
  return devNodeNames(count).map((nodeName, at) => ({
    ...site,
    nodeName,
    directory: devNodeDirectory(site.directory, nodeName),
    rootKeyDirectory: site.rootKey === undefined ? site.directory : undefined,
    logFields: { logged_by: nodeName },
    ...shiftedListeners(site, at),
    nodeListen: shifted(site.nodeListen ?? { host: '127.0.0.1', port: 0 }, at),
    siteListen: site.siteListen && shifted(site.siteListen, at),
    siteAddress: site.siteAddress && shifted(site.siteAddress, at),
  }));
}

/** The servers on one machine get consecutive ports, unless port 0 asks for free ones. */
export function shiftedListeners({ listen, adminListen, metricsListen }: ServerOptions, offset: number) {
  return {
    listen: shifted(listen, offset),
    adminListen: shifted(adminListen, offset),
    metricsListen: shifted(metricsListen, offset),
  };
}

export function shifted({ host, port }: ListenAddress, offset: number): ListenAddress {
  if (port + offset > maxPort)
    throw new CopysetError('request.invalid', `the servers need consecutive ports from ${port} on; choose a lower one`);
  return { host, port: port === 0 ? 0 : port + offset };
}
