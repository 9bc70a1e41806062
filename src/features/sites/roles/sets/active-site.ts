/** Moves the active site of a protected pair by command. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { CopysetError, throwIfBug } from '../../../../base/errors.ts';
import { flagField, required } from '../../../../store/catalog/codec.ts';
import type { SetsRecord } from '../../group/failover-sets.ts';
import { answering, ask, type PeerMethod } from '../../peers.ts';
import { activeOf } from '../../protocol/core/sets.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { question } from '../../protocol/messages.ts';
import type { ActiveMove } from '../../replication.ts';
import { exchangeSets, isSilent } from './exchange.ts';
import { overruleSet, seizeSet } from './force.ts';
import { changeSets, readPair, sidesWith } from './records.ts';

/** Asks the active site to hand over. It does so only while its set is ready, because the caller then has all names. */
export const requestActive = question('hand-over-pair', { isTemporary: required(1, flagField) }, {});

const maxWaitMs = 20_000;
const maxSetupMs = 8_000;
const pollMs = 250;

/** See `Replication.activeSite`. */
export async function activeSite(deps: SiteDependencies, options: CallOptions) {
  const pair = await readPair(deps, options);
  if (pair === undefined) return undefined;
  const self = (await sidesWith(deps, pair.partner, options)).group.self.name;
  const [active, other] = pair.isActive ? [self, pair.partner] : [pair.partner, self];
  return { activeSite: active, formerActiveSite: pair.sets.record.isTemporary === true ? other : undefined };
}

/** See `Replication.awaitPair`. */
export async function awaitPair(deps: SiteDependencies, options: CallOptions): Promise<void> {
  const { clock } = deps.context;
  deps.onNewRoles();
  for (const endMs = clock.monotonicMs() + maxSetupMs; clock.monotonicMs() < endMs;) {
    const pair = await readPair(deps, options);
    if (pair === undefined) return;
    const answer = await exchangeSets(await sidesWith(deps, pair.partner, options), {}, options).catch(throwIfBug);
    if (answer === undefined || (answer.own.state === 'ready' && answer.theirs.state === 'ready')) return;
    await clock.sleep(pollMs, options);
  }
}

/** See `Replication.becomeActive`. */
export async function becomeActive(deps: SiteDependencies, move: ActiveMove, options: CallOptions): Promise<void> {
  const { clock } = deps.context;
  const endMs = clock.monotonicMs() + maxWaitMs;
  for (let pair = await readPair(deps, options); pair !== undefined; pair = await readPair(deps, options)) {
    const sides = await sidesWith(deps, pair.partner, options);
    if (move === 'forced' && (await isSilent(sides, options))) {
      if (!pair.isActive) await seizeSet(sides, options);
      return await overruleSet(sides, options);
    }
    if (pair.isActive && move === 'for-good') {
      await changeSets(sides, (own) => ({ term: own.term + 1, isTemporary: undefined }), options);
      await exchangeSets(sides, {}, options).catch(throwIfBug);
    }
    if (pair.isActive) return;
    if (clock.monotonicMs() >= endMs) throw notReady(pair.partner);
    const isTemporary = move !== 'for-good' && pair.sets.record.isTemporary !== true;
    await ask({ peers: deps.peers, site: pair.partner }, requestActive, { isTemporary }, options);
    const { own } = await exchangeSets(sides, {}, options);
    if (own.active !== sides.group.self.name) await clock.sleep(pollMs, options);
  }
}

export function serveActiveMoves(deps: SiteDependencies): PeerMethod {
  return answering(requestActive, async ({ isTemporary }, { name: site }, options) => {
    const sides = await sidesWith(deps, site, options);
    const { group } = sides;
    const handOver = (own: SetsRecord) =>
      activeOf(group, site, own) === group.self.name &&
      own.state === 'ready' && { term: own.term + 1, active: site, isTemporary: isTemporary || undefined };
    await changeSets(sides, handOver, options);
    return {};
  });
}

function notReady(site: string): CopysetError {
  const problem = `Site ${site} stays active, because this site does not have all its buckets and keys yet`;
  return new CopysetError('precondition_failed', `${problem}. Try again when \`copyset status\` shows no problem`);
}
