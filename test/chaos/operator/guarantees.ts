/**
 * A command that weakens a guarantee needs --force. To notice any that does not, the test compares the settings of all
 * buckets before and after each command, without knowing what the command does.
 */
import type { CommandResult } from '../backends/backend.ts';
import type { Node } from '../deployment/node.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';

/** The server may go on with a forced command that has ended without a clear result, and so spoil the comparison. */
const lateEffectMs = 30_000;
let unclearUntilMs = 0;

/** Returns undefined if the node does not answer quickly. */
async function readSettings({ admin, host }: Node) {
  if (host.state !== 'running') return undefined;
  const call = { signal: AbortSignal.timeout(1_000) };
  const withoutGroup = (error: Error & { readonly code?: string }) => {
    if (error.code !== 'precondition_failed') throw error;
    return undefined;
  };
  const asking = Promise.all([
    admin.listBuckets({ withoutCounting: true }, call),
    admin.listReplication({}, call).catch(withoutGroup),
    admin.listSites({}, call).catch(withoutGroup),
  ]);
  return await asking
    .then(([buckets, replication = [], group]) => ({ buckets, replication, group }))
    .catch(() => undefined);
}

type Settings = NonNullable<Awaited<ReturnType<typeof readSettings>>>;

/** Call this before a command, and call the returned function after it. */
export async function watchGuarantees({ timeline }: World, node: Node, line: string) {
  const isForced = line.includes(' --force');
  const before = isForced || now() < unclearUntilMs ? undefined : await readSettings(node);
  return async ({ code }: CommandResult): Promise<void> => {
    if (isForced && code !== 0 && code !== 2) unclearUntilMs = now() + lateEffectMs;
    const after = before && (await readSettings(node));
    if (before === undefined || after === undefined) return;
    timeline.count('check: guarantees after a command');
    for (const loss of [...lostProtection(before, after), ...lostReplication(before, after)])
      timeline.report('commands', `On ${node.name}, \`${line}\` had no --force, but the bucket ${loss}.`);
  };
}

function lostProtection(before: Settings, after: Settings): string[] {
  return before.buckets.flatMap((old) => {
    const current = after.buckets.find(({ name }) => name === old.name);
    if (current === undefined) return [];
    return lossesOf(old.name, {
      'some of its redundancy': current.copies < old.copies,
      'some of its write quorum': current.writeQuorum < old.writeQuorum,
      'object lock': old.objectLock !== undefined && current.objectLock === undefined,
      'its default encryption': old.encryption !== undefined && current.encryption === undefined,
    });
  });
}

function lostReplication(before: Settings, after: Settings): string[] {
  // A site may leave the group without --force, and then leaves all buckets.
  if (after.group === undefined || after.group.isRemoved) return [];
  const { self, sites: members } = after.group;
  return before.replication.flatMap((old) => {
    const current = after.replication.find(({ bucket }) => bucket === old.bucket);
    // A replica, or a home that was replaced, may only now hear of an earlier command that had --force.
    const isInformed =
      old.home === self || (current?.home === self && old.links.every(({ state }) => state === 'in-sync'));
    if (!isInformed || old.hold !== undefined || (current?.epoch ?? old.epoch) !== old.epoch) return [];
    const isDropped = (site: string) =>
      site !== self && members.some(({ name }) => name === site) && !current?.sites.includes(site);
    return lossesOf(old.bucket, {
      'a site': old.sites.some(isDropped),
      'its standby': old.standby !== undefined && current?.standby === undefined,
      'automatic failover': old.failsOverAutomatically && !current?.failsOverAutomatically,
      'the wait for a lost standby': old.keepsLostStandby === true && current?.keepsLostStandby !== true,
      'latest reads': old.readsLatest && current?.readsLatest === false,
    });
  });
}

function lossesOf(bucket: string, losses: Record<string, boolean>): string[] {
  return Object.keys(losses).flatMap((what) => (losses[what] ? `${bucket} has lost ${what}` : []));
}
