/**
 * A voter that returns from a snapshot has forgotten what it has acknowledged. Together with a voter that was off, it
 * would elect a leader that lacks those writes. Its own files cannot show that, so the other members are its witnesses:
 *
 * 1. While the catalog answers, a member raises its age after its start, when the voters change, and every minute.
 * 2. It tells an age only when that is durable, and the others record it. fencing.ts carries these messages.
 * 3. A member that is younger than another one remembers is an old copy, and never starts again. The site replaces it.
 *
 * A copy that is as old as all reachable members remember looks exactly like a restart, and passes.
 */
import { systemClock } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import type { OwnMember } from '../../startup/site/site-file.ts';
import type { ManagedNode } from '../managed-node.ts';

const periodMs = 60_000;
/** A cluster has far fewer members, so the ages that are dropped are those of removed ones. */
const maxAges = 16;

/** Returns a function that takes step 1 if that is due, and resolves with whether it was. */
export function agingOf(node: ManagedNode): () => Promise<boolean> {
  let last = { voters: '', atMs: 0 };
  return async () => {
    const { member, voters } = node.file;
    if (member === undefined || node.member.state !== 'running' || voters.length === 1) return false;
    const now = { voters: [member.id, ...voters].join(), atMs: systemClock.monotonicMs() };
    if (now.voters === last.voters && now.atMs - last.atMs < periodMs) return false;
    last = now;
    await recordAge(node, member.id, ageIn(member, member.id) + 1);
    return true;
  };
}

/** Steps 2 and 3. `other` is the member of another node in the same cluster. */
export async function compareAges(node: ManagedNode, other: OwnMember | undefined): Promise<void> {
  const { member, voters, self } = node.file;
  if (member === undefined || other === undefined || other.id === member.id || member.isOldCopy === true) return;
  if (ageIn(other, member.id) <= ageIn(member, member.id)) {
    if (ageIn(other, other.id) > ageIn(member, other.id)) await recordAge(node, other.id, ageIn(other, other.id));
    return;
  }
  // A sole voter may have accepted writes of its own, so fencing.ts halts its node instead.
  if (voters.join() !== self.client) await node.member.stopAsOldCopy(member.id);
}

function ageIn({ ages }: OwnMember, id: string): number {
  return ages?.[id] ?? 0;
}

/** A full disk must not keep the node from hearing of a recovery, so a failed write is left to the next exchange. */
async function recordAge(node: ManagedNode, id: string, age: number): Promise<void> {
  const recording = node.update((file) => {
    const { member } = file;
    if (member === undefined || ageIn(member, id) >= age) return file;
    const others = Object.entries(member.ages ?? {}).filter(([each]) => each !== id && each !== member.id);
    const ages = { ...Object.fromEntries(others.slice(-maxAges)), [member.id]: ageIn(member, member.id), [id]: age };
    return { ...file, member: { ...member, ages } };
  });
  await recording.catch(throwIfBug);
}
