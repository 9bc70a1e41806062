/**
 * Notices that two stores greet as one site, as a cloned server or a site on a copy of the database does. A site has
 * one coordinator, which greets with a random id. A new coordinator has a new id, so ids that keep returning belong to
 * separate stores. The two may call different nodes of this site, so the latest ids are kept in the catalog.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { collectRecords, readRecord } from '../../../store/catalog/stored.ts';
import type { GroupDependencies } from './dependencies.ts';
import { type Greeter, type Greeters, greetersCodec, greetersKey, greetersRange } from './records.ts';

type Dependencies = Pick<GroupDependencies, 'kv' | 'clock'>;

const maxGreeters = 4;
/** The last greetings of a former coordinator can arrive after the first ones of its successor. */
const minReturns = 10;
const forgetAfterMs = 30_000;

/** Returns an address of each store that greets as this site, if there are several. */
export async function noteGreeter(
  { kv, clock }: Dependencies,
  site: number,
  greeter: Greeter | undefined,
  call: CallOptions,
) {
  const key = greetersKey(site);
  const known = (await readRecord(kv, greetersCodec, key, call))?.record;
  const atMs = Math.floor(clock.wallMs());
  if (greeter !== undefined && greeter.id !== known?.latest[0]?.id) {
    const recent = known !== undefined && isRecent(known, atMs) ? known : { latest: [], returns: 0 };
    const at = recent.latest.findIndex(({ id }) => id === greeter.id);
    const latest = [greeter, ...recent.latest.filter(({ id }) => id !== greeter.id)].slice(0, maxGreeters);
    const value = greetersCodec.encode({ site, latest, returns: at < 0 ? 0 : recent.returns + 1, atMs });
    await kv.commit({ put: [{ key, value }] }, call);
  }
  return known && duplicatesIn(known, atMs);
}

/** Returns what `noteGreeter` has found, by the numbers of the sites. */
export async function readDuplicates({ kv, clock }: Dependencies, call: CallOptions) {
  const all = await collectRecords(kv, greetersCodec, greetersRange, call);
  return new Map(all.map((each) => [each.site, duplicatesIn(each, clock.wallMs())]));
}

/** Only the last two greeters are certain to be running. */
function duplicatesIn(greeters: Greeters, nowMs: number): readonly string[] | undefined {
  if (greeters.returns < minReturns || !isRecent(greeters, nowMs)) return undefined;
  const running = greeters.latest.slice(0, 2);
  return running.flatMap(({ address }) => address ?? []).sort();
}

function isRecent({ atMs }: Greeters, nowMs: number): boolean {
  return Math.abs(nowMs - atMs) < forgetAfterMs;
}
