/** A node's side of the steps in recover-site.ts. It takes one step at a time, and refuses others meanwhile. */

import { constants } from 'node:fs';
import { cp, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { present } from '../../../base/assert.ts';
import { type CallOptions, raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { deadline, idleDeadline, systemClock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { systemRandom } from '../../../base/random.ts';
import { cmd } from '../../../base/shell.ts';
import { newSiteKey } from '../../../contracts/admin/site-key.ts';
import { isRestored, readNewestMark } from '../../catalog/history.ts';
import { findSiteRecord, writeSiteRecord } from '../../catalog/records/site.ts';
import { readStore } from '../../catalog/records/store-entry.ts';
import { scanRecords } from '../../catalog/stored.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import type { EtcdKv } from '../../kv/etcd/etcd-kv.ts';
import type { Kv, KvStatus, Put } from '../../kv/kv.ts';
import { withRetriedReads } from '../../kv/retried-reads.ts';
import type { VerifyOptions } from '../../kv/verification.ts';
import type { RpcContext } from '../../rpc/rpc.ts';
import { type CatalogContent, loadCatalog } from '../../startup/catalog/restore-catalog.ts';
import { makeDirectory } from '../../startup/directory/make-directory.ts';
import { readOwnFile } from '../../startup/directory/open-directory.ts';
import { nodeCredentials } from '../../startup/site/authority.ts';
import { openSiteCatalog } from '../../startup/site/site-catalog.ts';
import type { SiteFile } from '../../startup/site/site-file.ts';
import { freePort } from '../addresses.ts';
import { hasMemberData, runEtcd } from '../etcd-process.ts';
import { foundCluster, untilAnswering } from '../found-cluster.ts';
import type { ManagedNode } from '../managed-node.ts';
import { maxStartMs } from '../members/core/facts.ts';
import { answerOf, unresolvedDamage } from '../members/dependencies.ts';
import {
  type DamageReport,
  type FoundRequest,
  foundCall,
  type MemberReading,
  type NodeSurvey,
  progressCall,
  readMemberCall,
  type StopRequest,
  type SurveyRequest,
  stopCall,
  surveyCall,
  verifyCall,
} from './calls.ts';
import { commitWholeLog } from './commit-log.ts';
import { inNewCluster } from './fencing.ts';
import type { Source } from './plan.ts';
import { standingOf } from './standing.ts';

type Copy = CatalogContent & { readonly incarnation: string | undefined; readonly revision: number | undefined };

/** Calls `use` with the newest intact copy of the catalog in a volume. Rejects with `not_found` if there is none. */
export type CopyReader<Access = unknown> = <T>(
  place: Access & { readonly url: string; readonly workDir: string },
  use: (copy: Copy) => Promise<T>,
  call: CallOptions & { readonly onSegment?: () => void },
) => Promise<T>;

type Participant = {
  readonly node: ManagedNode;
  readonly withCopy: CopyReader;
  readonly onFounded: () => Promise<void>;
};
/** `workDir` is an empty directory that is deleted after the step. */
type Step = Participant & { readonly workDir: string };

/** This is long enough for a client to pass two voters that hang. */
const quorumTimeoutMs = 6_000;
/** This limit applies to each segment of a copy, so only a disk that hangs reaches it. */
const segmentTimeoutMs = 10 * 60_000;

export function answerRecoveries(participant: Participant): void {
  const { node } = participant;
  const workDir = join(node.directory, 'recovery');
  const clear = () => rm(workDir, { recursive: true, force: true });
  let isBusy = false;
  const alone =
    <Request, Response>(
      take: (step: Step, request: Request, call: CallOptions) => Promise<Response>,
      { needsDisk = true } = {},
    ) =>
    async (request: Request, { signal }: RpcContext) => {
      if (isBusy) throw new CopysetError('busy', `Node ${node.self.name} is working for another recovery`);
      isBusy = true;
      try {
        await clear();
        await makeDirectory(workDir).catch((error: unknown) => {
          // The survey must answer on a full disk too, because that may be why the catalog has stopped.
          if (needsDisk) throw error;
        });
        await using _ = { [Symbol.asyncDispose]: clear };
        return await take({ ...participant, workDir }, request, { signal });
      } finally {
        isBusy = false;
      }
    };
  let records = 0;
  const onProgress = (verified: number) => {
    records = verified;
  };
  const verify = (_step: Step, _: undefined, call: CallOptions) => findDamage(node, { ...call, onProgress });
  node.handle({
    ...verifyCall.handle(alone(verify, { needsDisk: false })),
    ...progressCall.handle(async () => ({ records })),
    ...surveyCall.handle(alone(survey, { needsDisk: false })),
    ...stopCall.handle(node.audited('node:stopForRecovery', alone(stop))),
    ...readMemberCall.handle(alone(readMember)),
    ...foundCall.handle(node.audited('node:replaceEtcd', alone(found))),
  });
}

async function survey(step: Step, { damage }: SurveyRequest, call: CallOptions): Promise<NodeSurvey> {
  const { node } = step;
  const { file, self } = node;
  const hasQuorum = file.halted === undefined && (await canReadCatalog(node, call));
  const isVoter = file.voters.includes(self.client) && (await hasData(node));
  return {
    ...standingOf(file),
    ...(hasQuorum && damage === undefined ? { copies: [], problems: [] } : await findCopies(step, call)),
    ...(isVoter && { voter: voterState(node) }),
    name: self.name,
    self,
    nodes: file.record.nodes,
    isForgotten: file.halted !== undefined && file.replaced === undefined,
    hasQuorum,
    fullDisk: await node.member.fullDisk(call),
    damage,
    slowDisks: node.disks.suspects,
    movedTo: file.movedTo,
    voterCount: file.voters.length,
    successor: file.replaced?.successor,
  };
}

/** A member that is about to start counts as running. */
function voterState({ file, member }: ManagedNode): NodeSurvey['voter'] {
  if (file.halted !== undefined || file.member?.isOldCopy === true || member.state === 'failing') return 'stopped';
  return file.member?.mayRunAt === undefined ? 'running' : 'moved';
}

/** A new connection tries every voter, whereas a read on the shared one may fail because of a single voter. */
async function canReadCatalog(node: ManagedNode, call: CallOptions): Promise<boolean> {
  using limit = deadline(systemClock, quorumTimeoutMs, 'reading the catalog', call);
  const opening = node.openCatalog().then((kv) => kv.close().then(() => true));
  return (await raceAbort(opening, limit.signal).catch(throwIfBug)) === true;
}

async function findDamage(node: ManagedNode, options: VerifyOptions): Promise<DamageReport> {
  options.onProgress?.(0);
  const verification = await answerOf(node.catalog(options).then((kv) => kv.verify(options)));
  if (verification === undefined) return { isConclusive: false };
  const isConclusive = verification.members.some(({ state }) => state !== 'absent');
  return { isConclusive, damage: unresolvedDamage(verification) };
}

async function hasData({ directory, file: { member } }: ManagedNode): Promise<boolean> {
  return member !== undefined && (await hasMemberData(directory, member.folder));
}

async function findCopies({ node, withCopy, workDir }: Step, call: CallOptions) {
  const store = await readOwnFile(openOsDisk(node.directory), node.log);
  const copies: Source[] = [];
  const problems: string[] = [];
  for (const { path } of store?.volumes ?? []) {
    using limit = idleDeadline(systemClock, segmentTimeoutMs, 'reading the copy', call);
    try {
      const reading = withCopy({ url: path, workDir }, async (copy) => copy, {
        signal: limit.signal,
        onSegment: limit.renew,
      });
      const { storeId, incarnation: cluster = '', revision = 0, atMs } = await raceAbort(reading, limit.signal);
      if (storeId === store?.storeId) copies.push({ node: node.self.name, cluster, revision, copy: { path, atMs } });
    } catch (error) {
      throwIfAborted(call.signal);
      if (!isCopysetError(error, 'not_found'))
        problems.push(`${path} on node ${node.self.name} cannot be read: ${toCopysetError(error).message}`);
    }
  }
  return { copies, problems };
}

async function stop({ node }: Step, { attempt, clusters, cluster }: StopRequest): Promise<void> {
  const halted =
    'This node has stopped for a recovery of the catalog. If that was interrupted, run ' +
    `${cmd`copyset catalog recover --dir ${node.directory}`}.`;
  await node.update((file) => {
    if (file.cluster !== cluster || attempt <= (file.replaced?.attempt ?? 0)) throw overtaken(file);
    return { ...file, replaced: { clusters, attempt }, halted };
  });
  node.log.warn('This node stops for a recovery of the catalog.', { attempt });
  node.restartStore(halted);
  await node.member.stop();
}

async function readMember(
  step: Step,
  { attempt }: { readonly attempt: number },
  call: CallOptions,
): Promise<MemberReading> {
  const { node } = step;
  checkAttempt(node.file, attempt);
  if (!(await hasData(node))) return {};
  try {
    const { incarnation: cluster, revision } = await withMemberCopy(step, (kv) => verifiedStatus(node, kv, call), call);
    return { source: { node: node.self.name, cluster, revision } };
  } catch (error) {
    throwIfAborted(call.signal);
    return { failure: toCopysetError(error).message };
  }
}

/** A damaged member is no source, however new it is. */
async function verifiedStatus({ file }: ManagedNode, kv: EtcdKv, call: CallOptions): Promise<KvStatus> {
  // Checksums do not show a missing record, but an earlier comparison may have.
  if ((await kv.damagedMembers(call)).get(file.member?.id ?? '') === 'outvoted')
    throw new CopysetError('catalog.damaged', 'its records differed from those of the majority');
  const [problem] = (await kv.verify(call)).problems;
  if (problem !== undefined) throw new CopysetError('catalog.damaged', problem);
  return await kv.status(call);
}

/**
 * Such a member has every acknowledged commit in its log. Among more voters, the end of a log may have been overruled,
 * and must not outrank the commits of another member. A node hears of its own promotion late, so it may know only one.
 */
function isOneOfTwo({ voters }: SiteFile): boolean {
  return voters.length <= 2;
}

const loopback = '127.0.0.1';
const copyFolder = 'member-copy';

/**
 * Reads the catalog of a member that has no quorum. `--force-new-cluster` makes such a member answer, but rewrites its
 * log, so it runs on a copy of the folder. The member must be stopped. `workDir` is an empty directory with space for
 * the member's folder.
 */
async function withMemberCopy<T>(
  { node, workDir }: { readonly node: ManagedNode; readonly workDir: string },
  use: (kv: EtcdKv) => Promise<T>,
  call: CallOptions,
): Promise<T> {
  const { program, log, file, quotaBytes } = node;
  const original = join(node.directory, present(file.member, 'the member').folder);
  const copying = cp(original, join(workDir, copyFolder), { recursive: true, mode: constants.COPYFILE_FICLONE });
  await copying.catch((cause: Error) => {
    throw new CopysetError('disk.io', `cannot copy ${original}: ${cause.message}`, { cause });
  });
  if (isOneOfTwo(file)) await commitWholeLog(join(workDir, copyFolder));
  const clientPort = await freePort(loopback);
  const peerPort = await freePort(loopback, [clientPort]);
  const self = { name: file.self.name, client: `${loopback}:${clientPort}`, peer: `${loopback}:${peerPort}` };
  // The copy has the ids of the original. With an authority of its own, it cannot disturb members that return.
  const tls = await nodeCredentials(newSiteKey(systemRandom), [loopback]);
  const host = { program, log, self, tls, quotaBytes, directory: workDir, bindHost: loopback };
  // The copy has no peers, so it need not wait long before it elects itself.
  const flags = ['--force-new-cluster', '--heartbeat-interval=20', '--election-timeout=100'];
  // etcd itself says what is wrong if the file is missing.
  const database = await stat(join(original, 'member/snap/db')).catch(() => ({ size: 0 }));
  await using stack = new AsyncDisposableStack();
  const etcd = stack.adopt(await runEtcd({ ...host, folder: copyFolder, flags }), (running) => running.stop());
  await untilAnswering(etcd, host, { signal: call.signal, timeoutMs: 2 * maxStartMs(database.size) });
  const kv = await openSiteCatalog({ cluster: file.cluster, voters: () => [self.client], tls });
  stack.defer(() => kv.close());
  return await use(kv);
}

/** The change of site.json completes the recovery. Until then, no node knows the new cluster. */
async function found(step: Step, request: FoundRequest, call: CallOptions): Promise<{ readonly cluster: string }> {
  const { node } = step;
  checkAttempt(node.file, request.attempt);
  const keptFolder = node.file.member?.folder;
  const { cluster, member, record } = await fillNewCluster(step, request, call);
  const news = { cluster, voters: [node.self.client], replaced: record.replacedClusters };
  await node.update((file) => {
    checkAttempt(file, request.attempt);
    return { ...inNewCluster(file, news), member, record };
  });
  node.log.warn('The catalog was recovered into a new cluster on this node.', { cluster, keptFolder });
  await node.member.start();
  await step.onFounded();
  return { cluster };
}

/** The new member is stopped afterwards. */
async function fillNewCluster(step: Step, { source, nodes, participants }: FoundRequest, call: CallOptions) {
  const { program, directory, self, bindHost, tls, log, file, quotaBytes } = step.node;
  const { cluster, member, stop } = await foundCluster(
    { program, directory, self, bindHost, tls, log, quotaBytes },
    call,
  );
  log.info('Loading the catalog into a new cluster.', { cluster, revision: source.revision });
  try {
    await using stack = new AsyncDisposableStack();
    stack.defer(stop);
    const kv = await openSiteCatalog({ cluster, voters: () => [self.client], tls });
    stack.defer(() => kv.close());
    await withContent(step, source, (content) => loadCatalog(kv, { ...content, ...call }), call);
    const replacedClusters = standingOf(file).replaced;
    const changes = { nodes, participants, replacedClusters, recoveredOn: self.id, invitation: undefined };
    const record = { ...(await findSiteRecord(kv, call)), ...changes };
    await writeSiteRecord(kv, record, call);
    return { cluster, member, record };
  } catch (error) {
    await rm(join(directory, member.folder), { recursive: true, force: true });
    throw error;
  }
}

function withContent<T>(step: Step, source: Source, use: (content: CatalogContent) => Promise<T>, call: CallOptions) {
  const { copy: place } = source;
  if (place === undefined) return withMemberCopy(step, async (kv) => use(await contentOf(kv, call)), call);
  const useUnlessOlder = (copy: Copy) => {
    if ((copy.incarnation ?? '') === source.cluster && (copy.revision ?? 0) >= source.revision) return use(copy);
    throw new CopysetError('format.damaged', `The newest copy of the catalog in ${place.path} can no longer be read`);
  };
  return step.withCopy({ url: place.path, workDir: step.workDir }, useUnlessOlder, call);
}

async function contentOf(kv: Kv, call: CallOptions): Promise<CatalogContent> {
  async function* records(): AsyncGenerator<Put> {
    const everything = { from: Uint8Array.of(0), to: Uint8Array.of(0xff) };
    for await (const { key, value } of scanRecords(
      withRetriedReads(kv, systemClock),
      { decode: () => ({}) },
      everything,
      call,
    ))
      if (isRestored({ key })) yield { key, value };
  }
  const { id: storeId } = (await readStore(kv, call)).record;
  const atMs = (await readNewestMark(kv, call))?.atMs ?? Math.floor(systemClock.wallMs());
  return { storeId, atMs, records: records() };
}

function checkAttempt(file: SiteFile, attempt: number): void {
  if (file.replaced?.attempt !== attempt) throw overtaken(file);
}

function overtaken({ self }: SiteFile): CopysetError {
  return new CopysetError('conflict', `Another recovery has reached node ${self.name} meanwhile`);
}
