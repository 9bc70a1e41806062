/**
 * Makes this machine a node of a running site:
 *
 * 1. It asks a node of the site for an offer, and waits if the site is still starting.
 * 2. It checks the disks and etcd's version, and that it reaches the site's ports.
 * 3. It opens its own three ports and applies. The site connects to each, records the node, and returns the keys.
 * 4. It writes the keys and, last, site.json. The volumes are created at the first start.
 *
 * Nothing on this machine changes before step 4. A repeated join is recognized, and replaces the earlier admission.
 */
import { join } from 'node:path';
import type { CallOptions } from '../../../base/async/abort.ts';
import { hex } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { systemRandom } from '../../../base/random.ts';
import { managedCatalog } from '../../../contracts/options/values.ts';
import type { StoreId } from '../../../contracts/storage/ids.ts';
import { defaultLeaseMs } from '../../catalog/lease.ts';
import type { SiteNode } from '../../catalog/records/site.ts';
import { defaultName } from '../../cluster/open-node.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import type { JsonOperation } from '../../rpc/rpc.ts';
import { actAs, makeDirectoryFor } from '../../startup/directory/file-owner.ts';
import { saveNextRootKey, writeRootKey } from '../../startup/directory/root-key.ts';
import { writeStoreFile } from '../../startup/directory/store-file.ts';
import { writeSiteFile } from '../../startup/site/site-file.ts';
import { readSiteKey, writeSiteKey } from '../../startup/site/site-key.ts';
import { namesIn } from '../../startup/volumes/volumes.ts';
import { type NodePlace, placeNode } from '../addresses.ts';
import { checkEtcdVersion, findEtcd } from '../etcd-program.ts';
import { lockSiteFile } from '../managed-node.ts';
import { atAddresses, successorOf, withListedPeers } from '../moving/moved-node.ts';
import { callNode, isSecretRefused, siteEntrance } from '../site-calls.ts';
import { type Admission, admitCall, type Offer, offerCall, type Proof } from './calls.ts';
import {
  checkDisks,
  checkPorts,
  type Found,
  inspectDirectory,
  type NewNode,
  refuseRunningServer,
} from './check-machine.ts';
import { howToInvite, type Invitation, invitationIdentity } from './invitation.ts';
import { blockedPorts, greetAtPorts } from './port-checks.ts';

export type JoinOptions = NewNode & {
  /** An invitation, or the site key with the node ports of some nodes. */
  readonly access: Invitation | { readonly siteKey: string; readonly addresses: readonly string[] };
  /** Rejects if this machine lacks a file that the site's options name. */
  readonly checkFiles?: (files: Offer['files']) => Promise<void>;
  /** Gives up the node's catalog, although it may have writes that the site lacks. */
  readonly force?: boolean;
  /** Called with the reason while the site cannot answer. */
  readonly onWaiting?: (reason: string) => void;
};

/** How long a call is repeated after each kind of failure. */
const patienceMs = {
  /** The other nodes learn of a new invitation within a second. */
  refused: 2_500,
  /** The lease of a node that has just crashed must run out. */
  running: 3 * defaultLeaseMs,
  unreachable: 30_000,
  starting: 120_000,
};
const retryMs = 250;

/**
 * Rejects with `access.denied` for a wrong or expired invitation, and with `node.unreachable` if no node answers for
 * 30 s. The node's three ports and that of the S3 API must be free.
 */
export async function joinSite(options: JoinOptions, call: CallOptions = {}): Promise<SiteNode> {
  const { directory, owner } = options;
  const found = await inspectDirectory(directory);
  await refuseRunningServer(directory);
  await using stack = new AsyncDisposableStack();
  if (found.site !== undefined) await lockSiteFile(stack, directory);
  const { version } = await findEtcd();
  const place = await placeNode(options, { previous: found.site?.self, others: options.access.addresses });
  await checkPorts(options, place);
  const offer = await callSite(options, offerCall, {}, call);
  checkEtcdVersion(version, offer.etcdVersion);
  await options.checkFiles?.(offer.files);
  const joining = { ...options, ...found, place };
  const admission = await apply(joining, offer, call);
  await makeDirectoryFor(directory, owner);
  using _ = actAs(owner);
  if (found.site === undefined) await lockSiteFile(stack, directory);
  await writeNode(joining, offer.storeId, admission);
  return admission.self;
}

type Joining = JoinOptions & Found & { readonly place: NodePlace };

/** No node knows whether its cluster went on after a recovery elsewhere, so only the operator can give it up. */
async function refuseOwnCatalog({ directory, site }: Joining, cluster: string): Promise<void> {
  if (site !== undefined) {
    // The site has just answered without this node, so a sole voter is a copy.
    if (site.cluster === cluster && site.voters.join() !== site.self.client) return;
    throw new CopysetError(
      'precondition_failed',
      `Node ${site.self.name} has a separate catalog of this site. If clients have used it, their writes would be ` +
        'lost, so copy them first, as docs/operating/second-site.md describes. Then add --force',
    );
  }
  const members = join(directory, 'etcd');
  if ((await namesIn(members)).length === 0) return;
  throw new CopysetError(
    'precondition_failed',
    `${members} may have writes that the site lacks, and site.json is missing. See docs/operating/second-site.md. ` +
      'To give them up, rename that folder, or add --force to `copyset node join`',
  );
}

async function apply(joining: Joining, { storeId, ports, cluster }: Offer, call: CallOptions): Promise<Admission> {
  const { directory, store, site, place, zone, rack } = joining;
  if (store !== undefined && store.storeId !== storeId) {
    const problem = `${directory} is not empty: it has the data of store ${store.storeId}, and the site is ${storeId}`;
    const advice =
      'Only the first machine runs `copyset node init`. To give up the store on this machine with all its objects, ' +
      `move everything out of ${directory} and out of its volumes, and join again. To keep it, choose another --dir ` +
      "and other volumes, which the package's service does not use";
    throw new CopysetError('volume.foreign', `${problem}. ${advice}`);
  }
  if (joining.force !== true) await refuseOwnCatalog(joining, cluster);
  const volumes = await checkDisks(joining, storeId);
  const blocked = await blockedPorts(ports, call);
  if (blocked.length > 0) {
    const advice = 'Open these ports between all nodes in the firewall';
    throw new CopysetError('precondition_failed', `This machine cannot reach ${blocked.join(', ')}. ${advice}`);
  }
  await using stack = new AsyncDisposableStack();
  const greeting = hex(systemRandom.bytes(16));
  await greetAtPorts(stack, place, greeting);
  const name = joining.nodeName ?? site?.self.name ?? store?.node;
  const id = site?.halted === undefined ? site?.self.id : undefined;
  const applicant = { name, id, hostName: defaultName(), addresses: place.addresses, directory, volumes, zone, rack };
  return await callSite(joining, admitCall, { ...applicant, greeting }, call);
}

async function writeNode(joining: Joining, storeId: StoreId, admission: Admission): Promise<void> {
  const { directory, store, site } = joining;
  const { self, cluster, voters, record } = admission;
  const home = openOsDisk(directory);
  // While the site has the same key as before, the one that `node rekey` has saved for the next start must stay.
  const ownKey = await readSiteKey(directory).catch(throwIfBug);
  if (ownKey !== admission.siteKey) await writeSiteKey(directory, admission.siteKey);
  await saveNextRootKey(home, undefined);
  await writeRootKey(home, admission.rootKey);
  // A node that was forgotten adds its disks again, like a new one.
  const { initialised = false, volumes = [] } = (admission.hasDisks && store) || {};
  await writeStoreFile(home, { storeId, initialised, volumes, catalog: managedCatalog, node: self.name });
  await joining.configure?.(joining.place, admission);
  // The folder of a member that is dropped here stays, because a replaced cluster may have later writes.
  const isSame = site?.self.id === self.id && site.cluster === cluster && successorOf(site.self, [self]) === undefined;
  const kept = isSame ? atAddresses(site, self) : undefined;
  const { member, etcdVersion, isMoving } = kept ?? {};
  const file = { self, cluster, voters, record, member, etcdVersion, isMoving };
  await writeSiteFile(directory, withListedPeers(file, kept?.self.listedPeers));
}

type Failure = { readonly error: CopysetError; readonly kind: keyof typeof patienceMs };

/** Calls one address after the other, until one answers or waiting no longer helps. */
async function callSite<Request extends Proof, Response>(
  { access, onWaiting }: JoinOptions,
  operation: JsonOperation<Request, Response>,
  request: Request,
  call: CallOptions,
): Promise<Response> {
  const isInvited = 'secret' in access;
  const entrance = isInvited ? { identity: invitationIdentity, secret: access.secret } : siteEntrance(access.siteKey);
  const proved = { ...request, invitation: isInvited ? hex(access.secret) : undefined };
  for (const sinceMs = systemClock.monotonicMs(); ; await systemClock.sleep(retryMs, call)) {
    const failures: Failure[] = [];
    for (const address of access.addresses) {
      try {
        return await callNode({ ...entrance, address }, operation, proved, call);
      } catch (error) {
        failures.push(explain(toCopysetError(error), address, isInvited));
      }
    }
    const telling = ['running', 'starting', 'refused', 'unreachable'];
    const [{ error, kind }] = telling.flatMap((each) => failures.filter((failure) => failure.kind === each)) as [
      Failure,
    ];
    if (systemClock.monotonicMs() - sinceMs >= patienceMs[kind]) throw error;
    if (kind !== 'refused') onWaiting?.(error.message);
  }
}

/** Throws the error if it is the site's final answer. */
function explain(error: CopysetError, address: string, isInvited: boolean): Failure {
  const { code, message } = error;
  if (code === 'conflict') return { kind: 'running', error };
  if (['busy', 'not_serving', 'closed', 'timeout', 'kv.unreachable', 'kv.unknown_outcome'].includes(code))
    return {
      kind: 'starting',
      error: new CopysetError('busy', `The site is not ready: ${message}. Its \`copyset status\` says why`),
    };
  if (code !== 'node.unreachable') throw error;
  if (isCopysetError(error.cause, 'access.denied') && error.cause.details.invitation === 'expired') throw error.cause;
  if (isSecretRefused(error)) {
    const refusal = isInvited
      ? `${address} refuses this invitation: it was replaced, or belongs to another site. ${howToInvite}`
      : `${address} refuses this site key`;
    return { kind: 'refused', error: new CopysetError('access.denied', refusal, { cause: error }) };
  }
  const hint = 'check that the node in the invitation is running, and that no firewall blocks this port';
  return { kind: 'unreachable', error: new CopysetError(code, message, { cause: error, details: { hint } }) };
}
