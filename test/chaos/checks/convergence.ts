/** At the end, all sites must have the same versions and settings, and must have kept both sides of each conflict. */
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { listAll } from '../clients/listings.ts';
import type { Session } from '../clients/session.ts';
import type { Node } from '../deployment/node.ts';
import { wasClockWrong } from './clocks.ts';
import { mayBeForgotten } from './judge.ts';
import { insist } from './reader.ts';

const settings = ['versioning', 'policy', 'encryption', 'lifecycle', 'object-lock'];

/** This also covers the writes that got no answer, and those that a limit excuses. */
export async function checkConvergence(sessions: readonly Session[], patienceMs: number): Promise<void> {
  const [first] = sessions;
  if (first === undefined || sessions.length === 1) return;
  let differences: string[] = [];
  // Rules may still be deleting checkpoints.
  const areEqual = await insist(patienceMs, async () => {
    const contents = await Promise.all(sessions.map(describeCopy));
    const common = contents.reduce((left, right) => left.intersection(right));
    differences = contents.flatMap((lines, at) =>
      [...lines.difference(common)].slice(0, 3).map((line) => `${sessions[at]?.endpoint.site} has ${line}`),
    );
    return differences.length === 0 || undefined;
  });
  first.world.timeline.count('check: the sites are equal');
  if (!areEqual)
    first.world.timeline.report('data', `The copies of ${first.bucket.name} differ: ${differences.join('; ')}.`);
}

async function describeCopy(session: Session): Promise<Set<string>> {
  const versions = await listAll(session, 'versions', '');
  const lines = new Set(
    versions?.map((entry) => JSON.stringify(entry)) ?? [`no listing at ${session.endpoint.host.name}`],
  );
  for (const setting of settings) {
    const { status, body } = await session.s3('GET', `?${setting}`);
    lines.add(`the ${setting} ${status === 200 ? body.toString() : status}`);
  }
  return lines;
}

/** "If two sites write a key concurrently, both versions are kept", and a concurrent delete removes neither. */
export async function checkConflicts(
  session: Session,
  node: Node,
  status: StoreStatus,
  patienceMs: number,
): Promise<void> {
  const { history, timeline, deployment } = session.world;
  const bucket = session.bucket.name;
  const conflicts = history.conflicts.filter((writes) =>
    writes.every((each) => each.bucket === bucket && !mayBeForgotten(history, { ...each, ...each.write })),
  );
  if (conflicts.length === 0) return;
  const reported = await Array.fromAsync(node.admin.listConflicts({ bucket }));
  for (const writes of conflicts) {
    const key = writes[0]?.key ?? '';
    const listed = (await insist(patienceMs, () => listAll(session, 'versions', key))) ?? [];
    timeline.count('check: both sides of a conflict');
    for (const write of writes) {
      const id = listed.find((each) => each.key === key && each.etag === write.etag)?.versionId;
      if (id === undefined || !(await insist(patienceMs, () => session.exists(write, `?versionId=${id}`))))
        timeline.report('data', `${node.name} has lost the concurrent write of ${write.site} to ${bucket}/${key}.`);
    }
    if (writes.length === 1) continue;
    const { winner, other } = reported.find((each) => each.key === key) ?? {};
    const current = writes.find(({ etag }) => listed.some((each) => each.isLatest && each.etag === etag));
    if (winner === undefined || other === undefined || (winner.site !== current?.site && !winner.site.startsWith('#')))
      timeline.report('status', `${node.name} does not name ${current?.site} as the winner of ${bucket}/${key}.`);
    else if (winner.modifiedAtMs < other.modifiedAtMs && !wasClockWrong(deployment.hosts, 0))
      timeline.report('data', `At ${node.name}, the earlier of two concurrent writes has won ${bucket}/${key}.`);
  }
  // `status` counts only in multi-primary buckets, and the operator may have changed that setting.
  if (status.replication?.some((each) => each.bucket === bucket && each.writers === undefined)) return;
  const isCounted = (said?: StoreStatus) => said?.conflicts?.some((each) => each.bucket === bucket && each.count > 0);
  if (
    reported.length > 0 &&
    !isCounted(status) &&
    !(await insist(3 * patienceMs, async () => isCounted(await node.status()) || undefined))
  )
    timeline.report('status', `${node.name} counts no conflict in ${bucket}, which has ${reported.length}.`);
}
