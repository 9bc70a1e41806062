/**
 * Moves the group's home, the edges and the targets away from the partner in a protected pair once it has been silent
 * for a minute. Buckets fail over one by one (roles/arbiter.ts), and none is forced here.
 *
 * Each site has a heartbeat of its own at the arbiter, because it may be the home of no bucket. The partner counts as
 * silent only while that heartbeat stands still and it answers no greeting, so a cut between two living sites moves
 * nothing. A wrong guess has the effect of `copyset site take-over --force`: the sites merge their keys when they meet.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { hex, utf8 } from '../../../../base/bytes.ts';
import { deadline } from '../../../../base/clock.ts';
import { throwIfBug } from '../../../../base/errors.ts';
import { newId } from '../../../../base/ids.ts';
import type { JobRunner } from '../../../../base/jobs/runner.ts';
import type { Log } from '../../../../base/observe/log.ts';
import type { Random } from '../../../../base/random.ts';
import { groupCodec, groupKey, selfOf } from '../../../../store/catalog/records/group.ts';
import { readRecord } from '../../../../store/catalog/stored.ts';
import { partnerOf } from '../../group/site-list.ts';
import type { ReplicationOptions } from '../../replication.ts';
import { failOverUnattended } from './service.ts';
import type { FailoverParts } from './steps.ts';

type Parts = FailoverParts & {
  readonly arbiter: NonNullable<ReplicationOptions['arbiter']>;
  readonly random: Random;
  readonly log: Log;
};

const pauseMs = 2_000;
const maxCallMs = 2_000;
const maxSilenceMs = 60_000;
/** Silence counts only while this node keeps looking, so it begins again after a longer gap between two looks. */
const maxGapMs = 10_000;

/** `sign` changes with every sign of life of the partner. The times are monotonic. */
type Silence = { readonly sign: string; readonly sinceMs: number; readonly seenMs: number };

/** Starts the two jobs. They stop with the runner. */
export function watchPartner(parts: Parts, jobs: JobRunner): void {
  const rules = { on: 'coordinator', withOldCatalog: 'run', pauseMs, isUrgent: true } as const;
  let silence: Silence | undefined;
  // The status of the arbiter reports the failures of these calls.
  jobs.every('heartbeat of the site', rules, async (call) => {
    const sign = await exchangeHeartbeats(parts, call).catch(throwIfBug);
    const seenMs = parts.clock.monotonicMs();
    const sinceMs = silence?.sign === sign && isCurrent(silence, seenMs) ? silence.sinceMs : seenMs;
    silence = sign === undefined ? undefined : { sign, sinceMs, seenMs };
  });
  jobs.every('failover of the partner', { ...rules, stalledAfterMs: 10 * maxSilenceMs }, async (call) => {
    if (!isCurrent(silence, parts.clock.monotonicMs()) || silence.seenMs - silence.sinceMs < maxSilenceMs) return;
    // The steps that fail are tried again after another minute.
    silence = undefined;
    await takeOverFromPartner(parts, call);
  });
}

function isCurrent(silence: Silence | undefined, nowMs: number): silence is Silence {
  return silence !== undefined && nowMs - silence.seenMs <= maxGapMs;
}

/**
 * Writes this site's heartbeat, and resolves with the partner's last sign of life if the partner is unreachable. A
 * partner without a heartbeat may use another arbiter, so it never counts as silent.
 */
async function exchangeHeartbeats({ kv, clock, arbiter, random, group }: Parts, options: CallOptions) {
  const record = (await readRecord(kv, groupCodec, groupKey, options))?.record;
  // A site goes on after `site protect --stop`, because a partner that is cut off has not heard of that.
  if (record === undefined || selfOf(record).pairing === undefined) return undefined;
  using limit = deadline(clock, maxCallMs, 'a call to the arbiter', options);
  const call = { signal: limit.signal };
  const keyOf = (site: string) => utf8(`site/${record.id}/${site}`);
  await arbiter.commit({ put: [{ key: keyOf(record.self), value: utf8(newId<string>(random)) }] }, call);
  const partner = partnerOf(record, selfOf(record));
  const contact = partner && (await group.status(call))?.sites.find(({ name }) => name === partner.name);
  if (partner === undefined || contact?.state !== 'unreachable' || contact.isRefusing === true) return undefined;
  const heartbeat = await arbiter.get(keyOf(partner.id), call);
  return heartbeat && `${hex(heartbeat.value)} ${contact.lastContactMs}`;
}

async function takeOverFromPartner(parts: Parts, options: CallOptions): Promise<void> {
  const { group, attachments, log } = parts;
  const from = (await group.view(options))?.partner;
  const owners = [(await group.status(options))?.home, ...(await attachments.list(options)).map(({ site }) => site)];
  if (from === undefined || !owners.includes(from)) return;
  for await (const { isPlan, steps } of failOverUnattended(parts, from, options))
    for (const { what, name, to, result, error } of isPlan ? [] : steps)
      log.warn('A step of a failover has run, because a site is silent.', { what, name, from, to, result, error });
}
