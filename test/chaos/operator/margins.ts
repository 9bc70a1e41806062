/** Compares what `status` says may fail with what is on the disks, while copies and fragments are still moving. */
import { setTimeout as sleep } from 'node:timers/promises';
import { sparePieces, takeCensus, volumesOnDisks } from '../checks/census.ts';
import { check, type Desk } from './desk.ts';

/** The guest must have no garbage, and must know of its faults. The census comes last, so repairs only help it. */
async function checkMargins(guest: Desk): Promise<void> {
  const status = await guest.status();
  const census = takeCensus(volumesOnDisks({ nodes: [guest.node] }, status));
  for (const { classId, buckets, survives } of status.classes.filter(({ buckets }) => buckets.length > 0)) {
    const blocks = census.filter(([piece]) => piece?.classId === classId);
    const names = buckets.join(' and ');
    check(blocks.length > 0, `the disks have blocks of ${names}`);
    const spare = Math.min(...blocks.map(sparePieces));
    const claimed = Math.max(survives.volumes, status.survives?.volumes ?? -1);
    check(claimed <= spare, `${names} survives ${claimed} lost disks, as status says: a block can spare ${spare}`);
  }
}

/** Runs the command, and checks the margins until all moves have ended. They must be slow enough to be seen. */
export async function watchMargins(guest: Desk, line: string): Promise<void> {
  await checkMargins(guest);
  const settled = guest.run(line).then(() => guest.untilSettled());
  let looks = 0;
  for (; (await Promise.race([settled, sleep(400)])) === undefined; looks++) await checkMargins(guest);
  if (looks < 3) throw new Error(`The case needs more data, because \`${line}\` has ended at once.`);
  await checkMargins(guest);
}
