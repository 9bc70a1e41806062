/** The site's side of `node invite` and `node join`. Admitting a node never changes the members of etcd. */

import { timingSafeEqual } from 'node:crypto';
import { existsSync } from 'node:fs';
import type { CallOptions } from '../../../base/async/abort.ts';
import { hex } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { address as addressType } from '../../../base/config/value.ts';
import { CopysetError } from '../../../base/errors.ts';
import { failureOf, runAudited } from '../../../base/observe/audit.ts';
import { systemRandom } from '../../../base/random.ts';
import { nodeName } from '../../../contracts/options/values.ts';
import { readSiteState } from '../../catalog/nodes.ts';
import { changeSiteRecord, readSiteRecord, type SiteNode, type SiteRecord } from '../../catalog/records/site.ts';
import { allVolumes, volumeCodec } from '../../catalog/records/volume-entry.ts';
import { collectRecords } from '../../catalog/stored.ts';
import type { Kv } from '../../kv/kv.ts';
import type { RpcContext, RpcHandlers } from '../../rpc/rpc.ts';
import { domainOfNode } from '../../startup/failure-domain.ts';
import { defaultMasterKeyFile } from '../../startup/master-key-file.ts';
import { invitationSecret } from '../../startup/site/site-key.ts';
import type { ManagedNode, ServingStore } from '../managed-node.ts';
import { openEntrance } from '../site-calls.ts';
import {
  type Admission,
  type Application,
  admitCall,
  inviteCall,
  type Offer,
  type OptionValues,
  offerCall,
  type Proof,
} from './calls.ts';
import {
  hasExpired,
  howToInvite,
  type Invited,
  invitationIdentity,
  newInvitation,
  printInvitation,
} from './invitation.ts';
import { nameApplicant } from './name-applicant.ts';
import { blockedPorts } from './port-checks.ts';

export type Inherited = {
  /** What a joining node inherits from this one. */
  readonly siteSettings?: OptionValues;
  /** Those of `siteSettings` that name files. */
  readonly siteFiles?: OptionValues;
};

type Check = (record: SiteRecord, proof: Proof) => void;
type Admitting = {
  readonly node: ManagedNode;
  readonly store: ServingStore;
  readonly check: Check;
  readonly inherited: Inherited;
};

/** Opens the node port to the current invitation. Until the store serves, callers learn only that they must wait. */
export function answerApplicants(node: ManagedNode, inherited: Inherited): void {
  const handlersWith = (who: string, check: Check): RpcHandlers => {
    const admitting = (): Admitting => {
      if (node.store !== undefined) return { node, store: node.store, check, inherited };
      throw new CopysetError('busy', `node ${node.self.name} is starting, or waits for its catalog`);
    };
    return {
      ...offerCall.handle((proof, call) => offer(admitting(), proof, call)),
      ...admitCall.handle((application, call) => auditedAdmit({ ...admitting(), who }, application, call)),
    };
  };
  // A caller that has the site key needs no invitation.
  node.handle(handlersWith('site key', () => undefined));
  node.handle(inviteCall.handle(node.audited('node:invite', (_, call) => invite(node, call))));
  const entrance = openEntrance(node.port, {
    identity: invitationIdentity,
    secret: () => invitationSecret(node.siteKey, node.file.record.invitation?.id ?? ''),
    handlers: handlersWith('invitation', (record, proof) => checkInvitation(record, proof, node.siteKey)),
    // Old invitations stay in logs and shell histories. With a session, their finder could send huge requests.
    mayConnect: async () => {
      refuseExpired(node.file.record.invitation);
      return true;
    },
  });
  node.stack.defer(() => entrance.close());
}

function checkInvitation({ invitation }: SiteRecord, proof: Proof, siteKey: string): void {
  const given = Buffer.from(String(proof.invitation), 'hex');
  const current = invitationSecret(siteKey, invitation?.id ?? '');
  if (invitation === undefined || given.length !== current.length || !timingSafeEqual(given, current))
    throw new CopysetError('access.denied', `A newer invitation has replaced this one. ${howToInvite}`);
  refuseExpired(invitation);
}

function refuseExpired(invitation: SiteRecord['invitation']): void {
  if (invitation === undefined || hasExpired(invitation, systemClock.wallMs()))
    throw new CopysetError('access.denied', `The invitation has expired. ${howToInvite}`, {
      details: { invitation: 'expired' },
    });
}

async function invite(node: ManagedNode, call: CallOptions): Promise<Invited> {
  if (node.file.halted !== undefined) throw new CopysetError('not_serving', node.file.halted);
  const invitation = newInvitation();
  const kv = await node.catalog(call);
  const record = await changeSiteRecord(kv, (current) => ({ ...current, invitation }), call);
  await node.update((file) => ({ ...file, record: { ...file.record, invitation } }));
  node.log.info('A new invitation admits nodes for an hour.');
  const live = await liveNames(kv, call);
  const nodes = [node.self, ...record.nodes.filter(({ name }) => live.includes(name))];
  return printInvitation(
    invitation,
    node.siteKey,
    nodes.map(({ address }) => address),
  );
}

async function offer({ node, store, check, inherited }: Admitting, proof: Proof, call: CallOptions): Promise<Offer> {
  const record = await readSiteRecord(store.kv, call);
  check(record, proof);
  const live = await liveNames(store.kv, call);
  const ports = record.nodes
    .filter(({ name }) => live.includes(name))
    .flatMap(({ address, client, peer }) => (node.file.voters.includes(client) ? [address, client, peer] : address));
  // A node that has just failed must not keep its successor from joining.
  const closed = await blockedPorts(ports, call);
  const open = ports.filter((port) => !closed.includes(port));
  return {
    storeId: store.storeId,
    cluster: node.file.cluster,
    etcdVersion: node.program.version,
    ports: open,
    files: inherited.siteFiles ?? {},
  };
}

/** The answer contains the root key and the site key. */
async function auditedAdmit(
  admitting: Admitting & { readonly who: string },
  application: Application,
  call: RpcContext,
) {
  const { name, hostName, addresses, directory } = application;
  // Nothing has been checked yet, and a deeply nested value would make the line unreadable for tools such as jq.
  const fields = Object.entries({ name, hostName, address: addresses?.address, directory });
  const input = Object.fromEntries(fields.filter(([, value]) => typeof value === 'string'));
  const entry = { who: admitting.who, action: 'node:join', input, source: call.address ?? 'unknown' };
  const { node, store, check } = admitting;
  try {
    check(await readSiteRecord(store.kv, call), application);
    checkFields(application);
  } catch (error) {
    // A caller without a valid invitation must not fill the room in which the lines of real joins wait.
    node.audit.note({ ...entry, ...failureOf(error) });
    throw error;
  }
  const createdBy = ({ self }: Admission) => self.name;
  return runAudited(node.audit, { entry, createdBy, signal: call.signal }, () => admit(admitting, application, call));
}

/** These fields are stored, and `status` shows them in a command that operators paste. */
function checkFields({ name, hostName, addresses: { address, client, peer }, directory }: Application): void {
  const isText = (value: unknown, maxLength: number) => typeof value === 'string' && value.length <= maxLength;
  const isName = (text: string) => isText(text, 63) && nodeName.read(text) !== undefined;
  const isAddress = (text: string) => isText(text, 260) && addressType.read(text) !== undefined;
  if (isName(name ?? hostName) && [address, client, peer].every(isAddress) && isText(directory, 4096)) return;
  throw new CopysetError('request.invalid', 'The name, an address or the directory of the new node is invalid');
}

async function admit(admitting: Admitting, application: Application, call: CallOptions): Promise<Admission> {
  const { node, store, check } = admitting;
  const { address, client, peer } = application.addresses;
  await checkApplicant(admitting, application, call);
  const known = { live: await liveNames(store.kv, call), disks: store.disks() };
  let self: SiteNode = { address, client, peer, directory: application.directory, name: '', id: '' };
  const add = (current: SiteRecord): SiteRecord => {
    check(current, application);
    const name = nameApplicant(application, { ...known, admitted: current.nodes });
    const same = current.nodes.find((each) => each.name === name && each.id === application.id);
    self = { ...self, name, id: same?.id ?? hex(systemRandom.bytes(8)), moves: same?.moves };
    const others = current.nodes.filter((each) => each.name !== name);
    return { ...current, nodes: [...others, { ...self, awaitsStart: true }] };
  };
  const record = await changeSiteRecord(store.kv, add, call);
  node.log.info('Admitted a node to the site.', { node: self.name, address: self.address });
  const { cluster, voters } = node.file;
  const keys = { siteKey: node.siteKey, rootKey: store.rootKey() };
  const { siteSettings: settings = {} } = admitting.inherited;
  const masterKey = defaultMasterKeyFile(node.directory);
  const defaultMasterKey = settings.masterKeyFile === undefined && existsSync(masterKey) ? masterKey : undefined;
  return { self, cluster, voters, record, ...keys, settings, defaultMasterKey, hasDisks: known.disks.has(self.name) };
}

/** Refuses a machine that could not work as a node: its ports are blocked, or it lacks a zone or rack that all have. */
async function checkApplicant({ node, store }: Admitting, application: Application, { signal }: CallOptions) {
  const { addresses, greeting, name, hostName } = application;
  const blocked = await blockedPorts([addresses.address, addresses.client, addresses.peer], { greeting, signal });
  if (blocked.length > 0) {
    throw new CopysetError(
      'precondition_failed',
      `Node ${node.self.name} cannot reach this machine at ${blocked.join(', ')}. Open these ports between all nodes ` +
        'in the firewall, or give --listen an address that the other nodes can reach',
    );
  }
  const volumes = await collectRecords(store.kv, volumeCodec, allVolumes, { signal });
  const others = volumes.filter(({ state }) => state === 'active');
  domainOfNode({ node: name ?? hostName, labels: application, own: [], others });
}

async function liveNames(kv: Kv, call: CallOptions): Promise<string[]> {
  return (await readSiteState(kv, call)).nodes.flatMap(({ name, isLive }) => (isLive ? name : []));
}
