/** Says on which machines the store runs, so that a copy of it elsewhere does not continue its series of backups. */
import { hash } from 'node:crypto';
import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import { identifyHolder } from '../../../base/os/lock-holder.ts';
import type { Host } from '../../../store/admin/feature.ts';

const operation = 'backup.machine';
const timeoutMs = 5_000;

/** Answers the other nodes, and returns a function that lists the ids of this machine and of those that answer. */
export async function shareMachine({ options, cluster }: Host): Promise<(call: CallOptions) => Promise<string[]>> {
  // Docker names each new container after its id, so such a name does not show that the machine is another one.
  const holder = (await identifyHolder(options.directory)).replace(/^[0-9a-f]{12}\//, '/');
  const own = hash('sha256', holder).slice(0, 16);
  cluster?.answer(operation, async () => own);
  return async (call) => {
    using limit = deadline(systemClock, timeoutMs, 'asking the other nodes', call);
    const others = cluster?.nodes.filter(({ name, isLive }) => isLive && name !== cluster.name) ?? [];
    const answers = await Promise.all(
      others.map(async ({ name }) => await cluster?.call(name, operation, null, limit).catch(throwIfBug)),
    );
    return [own, ...answers.filter((answer) => typeof answer === 'string')];
  };
}
