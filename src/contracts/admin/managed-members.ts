/** The part of `status` that only a site with managed etcd has. */

import { sh } from '../../base/shell.ts';
import { counted } from '../../base/text/counted.ts';
import { type Issue, issue } from './issues.ts';

/** The disk with the folder `path` of a node's member, which needs at least `syncMs` for a sync. */
export type SlowDisk = { readonly node: string; readonly path: string; readonly syncMs: number };

export type ManagedMembers = {
  /** The number of voting members now, and the number that suits the site's nodes. */
  readonly voters: number;
  readonly wantedVoters: number;
  /** A sentence about the change that is under way or pending. */
  readonly change?: string | undefined;
  /** The disks that are much slower than that of another member, or that hang. It is absent if there are none. */
  readonly slowDisks?: readonly SlowDisk[];
};

export function describeManaged({ voters, change }: ManagedMembers): string {
  return `Copyset runs etcd on ${counted(voters, 'node')}.${change === undefined ? '' : ` ${change}`}`;
}

/** `down` has the names of the voters that do not work, which are also the names of their nodes. */
export function managedIssues(managed: ManagedMembers, down: readonly string[]): Issue[] {
  const { slowDisks = [] } = managed;
  const unexplained = down.filter((name) => !slowDisks.some(({ node }) => node === name));
  return [
    ...slowDisks.map(slowDisk),
    ...unexplained.map(memberDown),
    ...(managed.voters < 3 ? [withoutRedundancy(managed)] : []),
  ];
}

/** Returns the advice for a catalog that does not answer while these disks are slow. */
export function slowDiskHint(disks: readonly SlowDisk[]): string {
  const causes = disks.map(describeSlowDisk).join(', and ');
  return `take other load off the slow disk, or repair it: ${causes}`;
}

function describeSlowDisk({ node, path, syncMs }: SlowDisk): string {
  return `etcd on node ${node} waits ${(syncMs / 1_000).toFixed(1)} s or more for the disk with ${path}`;
}

function slowDisk(disk: SlowDisk): Issue {
  const advice =
    'The nodes use the other members meanwhile, so stop none of those. Take other load off that disk, or stop node ' +
    `${disk.node} and move its data directory to a healthy disk.`;
  return issue('catalog.slow_disk', { node: disk.node }, `The member of ${describeSlowDisk(disk)}. ${advice}`);
}

function memberDown(name: string): Issue {
  return issue(
    'catalog.member_down',
    { member: name, node: name },
    (offer) =>
      `The member of etcd on node ${name} does not answer. Start that node or repair the network, and stop no other ` +
      'node that has a member. If the machine is gone for good, add a new node and run ' +
      `${offer(sh`copyset node replace ${name} NEW`)}.`,
  );
}

function withoutRedundancy({ voters, wantedVoters, change }: ManagedMembers): Issue {
  const risk =
    voters === 1
      ? 'The catalog is on a single node. Its failure stops the site. After the loss of its data directory, you ' +
        'must restore a copy of the catalog, which lacks the latest writes unless it is shown to have every commit.'
      : 'The catalog is on two nodes. The failure of either stops the site until it returns, or until you follow ' +
        'the steps of a recovery on the other one. No acknowledged write is lost, but new ones need a second node.';
  return issue('catalog.no_redundancy', {}, (offer) =>
    wantedVoters < 3 && voters >= wantedVoters
      ? `${risk} Add nodes until there are three; ${offer('copyset node invite')} prints the command for that.`
      : `${risk} ${change ?? 'It spreads to more nodes by itself when they are up and out of maintenance.'}`,
  );
}

/** `command` is the command line with the flags that name the store. */
export function movedNodesAdvice(command = 'copyset node reconnect NEW_ADDRESSES'): string {
  return `If the nodes have new addresses, run \`${command}\` on each, and restart it`;
}
