/** Decides which node a joining machine is: a new one, or one that the site knows. It does no I/O. */
import { CopysetError } from '../../../base/errors.ts';
import { hostOf } from '../../../base/net/own-address.ts';
import { cmd } from '../../../base/shell.ts';
import { maxNodes } from '../../../contracts/storage/ids.ts';
import type { SiteNode } from '../../catalog/records/site.ts';
import type { Applicant } from './calls.ts';

export type KnownNodes = {
  readonly admitted: readonly SiteNode[];
  /** The names of the nodes that hold their leases. */
  readonly live: readonly string[];
  /** The ids of each node's volumes, by its name. */
  readonly disks: ReadonlyMap<string, readonly string[]>;
};

/**
 * A machine without a name is the node whose disks it has, or else the node that was at its place. Throws `conflict`
 * if that node is running, and `precondition_failed` if the machine has the disks or the address of another node.
 */
export function nameApplicant(applicant: Applicant, { admitted, live, disks }: KnownNodes): string {
  const { addresses, directory, hostName, volumes } = applicant;
  const owners = [...disks].flatMap(([node, ids]) => (volumes.some((id) => ids.includes(id)) ? node : []));
  const atAddress = admitted.find(({ address }) => address === addresses.address);
  const inDirectory = admitted.find(
    (node) => hostOf(node.address) === hostOf(addresses.address) && node.directory === directory,
  );
  const used = new Set([...admitted.map((node) => node.name), ...disks.keys()]);
  const name = applicant.name ?? owners[0] ?? (atAddress ?? inDirectory)?.name ?? unusedName(hostName, used);
  const other = [...owners, atAddress?.name ?? name].find((each) => each !== name);
  if (other !== undefined) {
    const problem = `This machine has ${owners.includes(other) ? 'disks' : 'the address'} of node ${other}`;
    const forget = cmd`copyset node forget ${other}`;
    const advice = `Join with ${cmd`--node-name ${other}`}, or first run ${forget} in the site`;
    throw new CopysetError('precondition_failed', `${problem}. ${advice}`);
  }
  if (live.includes(name))
    throw new CopysetError(
      'conflict',
      `Node ${name} is running. Stop it, or give this one another name and other disks`,
    );
  if (!used.has(name) && admitted.length >= maxNodes)
    throw new CopysetError('precondition_failed', `A site has at most ${maxNodes} nodes. Forget one first`);
  return name;
}

function unusedName(hostName: string, used: ReadonlySet<string>): string {
  let name = hostName;
  for (let number = 2; used.has(name); number++) name = `${hostName}-${number}`;
  return name;
}
