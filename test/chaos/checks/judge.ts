/** Decides whether a history keeps the promises. It does no I/O. */
import { findViolation } from '../../store/linearizability/checker.ts';
import { type Finding, timeOf } from '../timeline.ts';
import type { History, RegisterOperation, Sighting, Span } from './history.ts';
import { type Effect, type Excuse, limits } from './limits.ts';

/** `excused` has the limit that explains each wrong answer that is not a finding. */
export type Verdict = { readonly findings: Finding[]; readonly excused: string[] };

export function judge(history: History): Verdict {
  const verdict: Verdict = { findings: [], excused: [] };
  for (const sighting of history.sightings) judgeSighting(history, sighting, verdict);
  for (const operations of Map.groupBy(history.registers, ({ bucket, key }) => `${bucket}/${key}`).values())
    judgeRegister(history, operations, verdict);
  judgeLocks(history, verdict);
  return verdict;
}

type Request = Span & { readonly bucket: string; readonly key?: string; readonly site: string };
type Reader = Pick<Sighting, 'site' | 'returnedMs'>;

export function findExcuse(
  { excuses }: History,
  effect: Effect,
  request: Request,
  reader?: Reader,
): Excuse | undefined {
  return excuses.find((excuse) => {
    const { limit, bucket, prefix = '', fromMs = 0, toMs = Infinity, sentTo = request.site, newHome } = excuse;
    const effects: readonly Effect[] = limits[limit].effects;
    const coversKey = bucket === request.bucket && (request.key ?? '').startsWith(prefix);
    const coversTime = request.returnedMs >= fromMs && request.calledMs <= toMs;
    const isAtNewHome = newHome?.site === request.site && request.calledMs > newHome.fromMs;
    // A site that has not heard of the failover misses what the new home does.
    const isMissedElsewhere = effect === 'stale reads' && reader?.site !== request.site;
    const coversSite = sentTo === request.site && (!isAtNewHome || isMissedElsewhere);
    return effects.includes(effect) && coversKey && coversTime && coversSite && coversReader(excuse, reader);
  });
}

function coversReader({ seenAt }: Excuse, reader: Reader | undefined): boolean {
  if (seenAt === undefined) return true;
  const { site, fromMs, toMs = Infinity } = seenAt;
  return reader?.site === site && reader.returnedMs >= fromMs && reader.returnedMs <= toMs;
}

function judgeSighting(history: History, sighting: Sighting, verdict: Verdict): void {
  const { object, isPresent, asOfMs, returnedMs, kind, where } = sighting;
  const missed = isPresent ? object.deletion : object.write;
  if (missed === undefined || missed.returnedMs >= asOfMs) return;
  if (!isPresent && object.deletion !== undefined && object.deletion.calledMs <= returnedMs) return;
  const request = { ...object, ...missed };
  const excuse =
    findExcuse(history, isPresent ? 'undone deletes' : 'lost writes', request, sighting) ??
    (isPresent && sighting.isAtTarget ? findExcuse(history, 'kept copies', request) : undefined) ??
    (kind === 'audit' ? undefined : findExcuse(history, 'stale reads', request, sighting));
  if (excuse !== undefined) {
    verdict.excused.push(excuse.limit);
    return;
  }
  const text =
    `Site ${object.site} acknowledged the ${isPresent ? 'delete' : 'write'} of ${object.bucket}/${object.key} at ` +
    `${timeOf(missed.returnedMs)}. At ${timeOf(returnedMs)} it was ${isPresent ? 'present' : 'missing'} ${where}.`;
  verdict.findings.push({ promise: kind === 'assurance' ? 'status' : 'data', text });
}

function judgeRegister(history: History, operations: readonly RegisterOperation[], verdict: Verdict): void {
  const mayBeStale = (each: RegisterOperation) =>
    each.kind === 'read' && findExcuse(history, 'stale reads', each, each) !== undefined;
  const binding = operations.filter((each) => !mayBeStale(each));
  const double = findDoubleWrite(history, operations);
  const violation = double ?? (findViolation(binding) as RegisterOperation | undefined);
  if (violation === undefined) return;
  const earlier = operations.filter(({ kind, calledMs }) => kind === 'write' && calledMs <= violation.returnedMs);
  const excuse = [...earlier, violation].map((each) => findExcuse(history, 'two histories', each)).find(Boolean);
  if (excuse !== undefined && double === undefined) {
    verdict.excused.push(excuse.limit);
    return;
  }
  const { bucket, key, site, kind, value, onlyIf, returnedMs } = violation;
  const verb = { read: 'returned', write: 'accepted', refused: 'refused' }[kind];
  const condition = onlyIf === undefined ? '' : ` in place of ${onlyIf.value ?? 'nothing'}`;
  const text =
    `At ${timeOf(returnedMs)}, site ${site} ${verb} ${value ?? 'nothing'}${condition} for ${bucket}/${key}. ` +
    'No order of the requests explains that.';
  verdict.findings.push({ promise: 'exclusion', text });
}

/** Values never repeat, so two writes without an excuse cannot replace the same one, whatever else is excused. */
function findDoubleWrite(history: History, operations: readonly RegisterOperation[]): RegisterOperation | undefined {
  const writes = operations.filter(
    (each) => each.kind === 'write' && each.returnedMs < Infinity && !findExcuse(history, 'two histories', each),
  );
  return [...Map.groupBy(writes, ({ onlyIf }) => onlyIf?.value).values()].find((same) => same.length > 1)?.[1];
}

function judgeLocks(history: History, verdict: Verdict): void {
  const tenures = history.tenures.filter(({ fromMs, toMs }) => fromMs < toMs);
  for (const later of tenures) {
    const { bucket, site, fromMs, toMs } = later;
    const holder = tenures.find((each) => each.bucket === bucket && each.fromMs < fromMs && fromMs < each.toMs);
    if (holder === undefined) continue;
    const both = { bucket, calledMs: holder.fromMs, returnedMs: toMs };
    const excuse =
      findExcuse(history, 'two histories', { ...both, site }) ??
      findExcuse(history, 'two histories', { ...both, site: holder.site });
    const text = `At ${timeOf(fromMs)}, site ${site} granted the lock of ${bucket}, which was held at ${holder.site}.`;
    if (excuse === undefined) verdict.findings.push({ promise: 'exclusion', text });
    else verdict.excused.push(excuse.limit);
  }
}
