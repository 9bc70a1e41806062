/** Waits until a bucket's standby is ready, or until all sites of a multi-primary bucket accept writes. */

import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { AdminService } from '../../clients/admin/contract.ts';
import type { BucketReplicationStatus, LinkStatus } from '../../clients/admin/replication-status.ts';
import type { CommandContext } from '../../clients/terminal/command.ts';
import { describeState } from '../../clients/terminal/describe-links.ts';

const pollMs = 200;
/** A link may still report the trouble that the operator has just ended, so the wait does not give up at once. */
const maxStuckMs = 15_000;

/** Rejects with `site.unreachable` if the link to a site for which it waits stays stopped or unreachable. */
export async function waitForRoles(
  service: AdminService,
  stored: BucketReplicationStatus,
  { output, terminal }: CommandContext,
): Promise<BucketReplicationStatus> {
  let [status, workedAtMs, shown] = [stored, systemClock.monotonicMs(), ''];
  const otherEnd = ({ from, to }: LinkStatus) => (from === stored.home ? to : from);
  for (let awaited = awaitedLinks(status); awaited.length > 0; awaited = awaitedLinks(status)) {
    const stuck = awaited.find(({ state }) => state === 'stopped' || state === 'unreachable');
    if (stuck === undefined) workedAtMs = systemClock.monotonicMs();
    else if (systemClock.monotonicMs() - workedAtMs > maxStuckMs) {
      output.progress('');
      const advice = 'The settings are stored, and take effect when it works again; `copyset status` says what to do';
      throw new CopysetError('site.unreachable', `the link to site ${otherEnd(stuck)} is ${stuck.state}. ${advice}`);
    }
    const goal = `waiting for ${status.writers === undefined ? 'the standby' : 'all sites to accept writes'}`;
    const states = awaited.map((link) => `site ${otherEnd(link)} is ${describeState([link])}`);
    if (terminal.errIsTerminal) output.progress(`${goal}: ${states.join('; ')}`);
    else if (goal !== shown) output.note(goal);
    shown = goal;
    await systemClock.sleep(pollMs);
    status = await readStatus(service, status.bucket);
  }
  output.progress('');
  return status;
}

/** Returns the links between the home and the sites that do not have their role yet. */
function awaitedLinks({ home, links, writers, standby }: BucketReplicationStatus): LinkStatus[] {
  const isAwaited = (site: string) =>
    writers?.includes(site) === false || (standby?.site === site && standby.state !== 'ready');
  // The home lists a writer shortly before that site accepts writes. Only then can the home read its log.
  return links.filter(({ from, to, watermarkMs }) => (from === home ? isAwaited(to) : watermarkMs === undefined));
}

async function readStatus(service: AdminService, bucket: string): Promise<BucketReplicationStatus> {
  const found = (await service.listReplication({})).find((each) => each.bucket === bucket);
  if (found === undefined) throw new CopysetError('precondition_failed', `bucket ${bucket} is no longer replicated`);
  return found;
}
