/** Starts the part of a node with managed etcd that outlives the restarts of its store. */

import { systemClock } from '../base/clock.ts';
import { CopysetError } from '../base/errors.ts';
import { JobRunner } from '../base/jobs/runner.ts';
import { createLog } from '../base/observe/log.ts';
import { withNewestCopy } from '../features/backup/catalog-copy/read-copy.ts';
import { answerApplicants } from '../store/managed-etcd/admission/admit-nodes.ts';
import { answerPeers } from '../store/managed-etcd/admission/find-site.ts';
import { findMovedNodes, followSite } from '../store/managed-etcd/follow-site.ts';
import { type ManagedNode, openManagedNode } from '../store/managed-etcd/managed-node.ts';
import { announceStop } from '../store/managed-etcd/members/announce-stop.ts';
import { watchCatchUp } from '../store/managed-etcd/members/catch-up.ts';
import { followMembers } from '../store/managed-etcd/members/follow-members.ts';
import { watchDisk } from '../store/managed-etcd/members/slow-disk.ts';
import { watchSpaceAlarm } from '../store/managed-etcd/members/space-alarm.ts';
import { startFencing } from '../store/managed-etcd/recovery/fencing.ts';
import { answerRecoveries, type CopyReader } from '../store/managed-etcd/recovery/participant.ts';
import { keepSiteCertificate } from '../store/managed-etcd/site-certificate.ts';
import { keyOfDirectory } from '../store/startup/directory/root-key.ts';
import { readSiteFile } from '../store/startup/site/site-file.ts';
import { loadSiteKey } from '../store/startup/site/site-key.ts';
import { outputTo } from './monitoring/log-output.ts';
import type { ServerOptions } from './running-server.ts';

/** Does not wait for a quorum. Close `stack` after the store has stopped. */
export async function startManagedNode(stack: AsyncDisposableStack, options: ServerOptions): Promise<ManagedNode> {
  const audit = outputTo(options.logTo ?? process.stderr);
  const node = await openManagedNode(stack, { ...options, audit, log: logOf(options) });
  answerApplicants(node, options.siteSettings);
  answerPeers(node);
  const fencing = findMovedNodes(node).then(() => startFencing(node));
  answerRecoveries({ node, withCopy: copyReader(options), onFounded: async () => (await fencing).wake() });
  await fencing;
  if (options.siteTls !== undefined) await keepSiteCertificate(node, options.siteTls);
  await node.member.start();
  followSite(node, options.peerSettings?.peers);
  followMembers(node);
  watchCatchUp(node);
  watchDisk(node);
  watchSpaceAlarm(node);
  announceStop(node);
  return node;
}

/** After the catalog has moved to an external database, only the renewal of the certificate of `tls: site` is left. */
export async function startFormerNode(
  stack: AsyncDisposableStack,
  options: ServerOptions,
): Promise<JobRunner | undefined> {
  const { directory, siteTls } = options;
  if (siteTls === undefined) return;
  const [{ self }, siteKey] = await Promise.all([readSiteFile(directory), loadSiteKey(directory)]);
  const runner = new JobRunner({ clock: systemClock, log: logOf(options) });
  await keepSiteCertificate({ stack, self, siteKey, runner }, siteTls);
  return runner;
}

function logOf({ logLevel: level, logTo = process.stderr, logFields }: ServerOptions) {
  return createLog({ level, clock: systemClock, write: outputTo(logTo).write }, logFields);
}

function copyReader({ rootKey, directory }: ServerOptions): CopyReader {
  return async (place, use, call) => {
    const key = rootKey ?? (await keyOfDirectory(directory));
    if (key === undefined) throw new CopysetError('precondition_failed', `${directory} has no root key`);
    return await withNewestCopy({ ...place, rootSecret: key.secretAccessKey }, use, call);
  };
}
