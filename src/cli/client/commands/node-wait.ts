/**
 * A rolling upgrade must not stop a node while the previous one still lacks copies, or while its member of the database
 * is away. `copyset node wait` is the pause between two nodes. Unlike `node maintenance on`, it leaves nothing to undo,
 * so the Helm chart can run it before any pod stops.
 */
import { deadline, systemClock } from '../../../base/clock.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import { exitCodes } from '../../../clients/terminal/command.ts';
import { describeMember } from '../../../contracts/admin/catalog-database.ts';
import type { AdminService, StoreStatus } from '../../../contracts/admin/contract.ts';
import type { StopCheck } from '../../../contracts/admin/node-service.ts';
import { defineCommand } from '../options/table.ts';

const pauseMs = 1_000;
/** This outlasts an election of the database. A node without a status for longer does not serve the site anyway. */
const maxOutageMs = 30_000;

export const nodeWait = defineCommand({
  name: 'node wait',
  text: 'wait until the other nodes are up and have their copies, before you restart this one',
  arguments: [],
  options: ['waitTimeoutMs', 'force', 'dir', 'json'],
  run: async ({ options: { dir, force, waitTimeoutMs = Number.POSITIVE_INFINITY } }, { connect, output }) => {
    const startedMs = systemClock.monotonicMs();
    const waitedMs = () => Math.round(systemClock.monotonicMs() - startedMs);
    let answeredMs = 0;
    for (let shown: string | undefined; ; await systemClock.sleep(pauseMs)) {
      const {
        status,
        waitFor: reason,
        refusal,
      } = await ask(() => connect(dir)).catch((error: unknown): Answer => {
        throwIfBug(error);
        if (waitedMs() - answeredMs >= maxOutageMs) throw error;
        return { waitFor: toCopysetError(error).message };
      });
      if (status !== undefined) answeredMs = waitedMs();
      if (refusal !== undefined && !force) throw new CopysetError('precondition_failed', refusal);
      if (status !== undefined && reason === undefined) {
        const { node, survives, summary } = status;
        output.value({ node, survives, waitedMs: answeredMs }, () => `${survives?.summary ?? summary}\n`);
        return exitCodes.ok;
      }
      if (waitedMs() >= waitTimeoutMs) throw new CopysetError('timeout', `Do not stop this node yet: ${reason}`);
      if (reason !== shown) output.note(`waiting: ${reason}`);
      shown = reason;
    }
  },
});

type Answer = StopCheck & { readonly status?: StoreStatus };

async function ask(connect: () => AdminService): Promise<Answer> {
  using limit = deadline(systemClock, maxOutageMs, 'asking the node for its status');
  const call = { signal: limit.signal };
  const status = await connect().status({}, call);
  const waitFor = whatIsPending(status);
  return { status, ...(waitFor === undefined ? await connect().checkStop({}, call) : { waitFor }) };
}

/**
 * Says what the rest of the site still lacks, even if it could do without this node. The node's own faults do not
 * count, since a restart may be their cure.
 */
function whatIsPending(status: StoreStatus): string | undefined {
  const { node: self = '', nodes = [], volumes, database, underReplicatedBlocks } = status;
  const absent = nodes.find(
    ({ name, state, disks }) => name !== self && state !== 'up' && (state !== 'down' || disks === 'active'),
  );
  if (absent !== undefined) return `node ${absent.name} is ${absent.state}`;
  const member = database?.members.find(
    ({ name, state, counts, nodes }) => counts && state !== 'up' && name !== self && !nodes.includes(self),
  );
  if (database !== undefined && member !== undefined) return `${describeMember(database, member)} does not work`;
  // A site that is replacing one of three voters has two for a while, and needs both.
  const change = database?.managed?.change;
  if (change !== undefined) return `the members of etcd are changing. ${change}`;
  const offline = volumes.filter(({ state, isLost }) => !isLost && (state === 'gone' || state === 'suspect'));
  const elsewhere = offline.find(({ node = '' }) => node !== self);
  if (elsewhere !== undefined) return `volume ${elsewhere.name} is offline`;
  // Blocks lack copies for as long as one of this node's volumes is offline. `checkStop` judges that case.
  if (offline.length > 0 || underReplicatedBlocks === 0) return undefined;
  return `${counted(underReplicatedBlocks, 'block waits', 'blocks wait')} for repair`;
}
