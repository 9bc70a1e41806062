/** Decides whether a history keeps the promises. It does no I/O. */
import { findViolation } from '../../store/linearizability/checker.ts';
import { type Finding, timeOf } from '../timeline.ts';
import type { Change, History, Look, Read, RegisterOperation, Request, Sighting, Tenure } from './history.ts';
import { type Effect, type Excuse, limits } from './limits.ts';

/** `excused` has the limit that explains each wrong answer that is not a finding. */
export type Verdict = { readonly findings: Finding[]; readonly excused: string[] };

export function judge(history: History): Verdict {
  const verdict: Verdict = { findings: [], excused: [] };
  for (const sighting of history.sightings) judgeSighting(history, sighting, verdict);
  for (const operations of Map.groupBy(history.registers, pathOf).values()) judgeRegister(history, operations, verdict);
  const changes = Map.groupBy(history.changes, pathOf);
  for (const look of history.looks) judgeLook(history, look, changes.get(pathOf(look)) ?? [], verdict);
  judgeLocks(history, verdict);
  for (const { reliesOn, ...finding } of history.breaches)
    conclude(verdict, finding, reliesOn.map((request) => mayBeForgotten(history, request)).find(Boolean));
  return verdict;
}

function pathOf({ bucket, key }: { readonly bucket: string; readonly key: string }): string {
  return `${bucket}/${key}`;
}

function conclude(verdict: Verdict, finding: Finding, excuse: Excuse | undefined): void {
  if (excuse === undefined) verdict.findings.push(finding);
  else verdict.excused.push(excuse.limit);
}

type Reader = Pick<Read, 'site' | 'asOfMs' | 'returnedMs'>;

export function findExcuse(
  { excuses }: History,
  effect: Effect,
  request: Request,
  reader?: Reader,
): Excuse | undefined {
  return excuses.find((excuse) => {
    const { limit, bucket, prefix = '', fromMs = 0, toMs = Infinity, sentTo = request.site } = excuse;
    const effects: readonly Effect[] = limits[limit].effects;
    const coversKey = bucket === request.bucket && (request.key ?? '').startsWith(prefix);
    const coversTime = request.returnedMs >= fromMs && request.calledMs <= toMs;
    const coversSite = sentTo === request.site && !(excuse.isOnlyForwarded && request.isOrdinary);
    return effects.includes(effect) && coversKey && coversTime && coversSite && coversReader(excuse, reader);
  });
}

function coversReader({ seenAt }: Excuse, reader: Reader | undefined): boolean {
  if (seenAt === undefined || reader === undefined) return seenAt === undefined;
  const { site = reader.site, fromMs, toMs = Infinity } = seenAt;
  return reader.site === site && reader.returnedMs >= fromMs && reader.asOfMs <= toMs;
}

/** Returns the excuse for which the replicated bucket may lack the effect of a write for good. */
export function mayBeForgotten(history: History, write: Request): Excuse | undefined {
  return findExcuse(history, 'lost writes', write) ?? findExcuse(history, 'set-aside writes', write);
}

function mayBeMissed(history: History, request: Request, what: 'write' | 'delete', read: Read): Excuse | undefined {
  return (
    findExcuse(history, what === 'delete' ? 'undone deletes' : 'lost writes', request, read) ??
    (read.isAboutState ? findExcuse(history, 'stale claims', request, read) : undefined) ??
    (read.kind === 'audit' ? undefined : findExcuse(history, 'stale reads', request, read))
  );
}

function promiseOf({ kind }: Read): Finding['promise'] {
  return kind === 'assurance' ? 'status' : 'data';
}

function judgeSighting(history: History, sighting: Sighting, verdict: Verdict): void {
  const { object, isPresent, asOfMs, returnedMs, where } = sighting;
  if (isPresent && object.isRefused)
    verdict.findings.push({ promise: 'data', text: `The refused write of ${pathOf(object)} is present ${where}.` });
  const missed = isPresent ? object.deletion : object.write;
  if (missed === undefined || missed.returnedMs >= asOfMs) return;
  if (!isPresent && object.deletion !== undefined && object.deletion.calledMs <= returnedMs) return;
  const request = { ...object, ...missed };
  const what = isPresent ? 'delete' : 'write';
  const excuse = mayBeMissed(history, request, what, sighting);
  const text =
    `Site ${object.site} acknowledged the ${what} of ${pathOf(object)} at ${timeOf(missed.returnedMs)}. ` +
    `At ${timeOf(returnedMs)} it was ${isPresent ? 'present' : 'missing'} ${where}.`;
  conclude(verdict, { promise: promiseOf(sighting), text }, excuse);
}

/**
 * A read must return the value of a change that has begun. No change that the reader had to see may have replaced that
 * value.
 */
function judgeLook(history: History, look: Look, changes: readonly Change[], verdict: Verdict): void {
  const { value, asOfMs, returnedMs, onlyFrom, where } = look;
  const known = changes.filter((each) => each.returnedMs < asOfMs && each.site === (onlyFrom ?? each.site));
  const excuseFor = (missed: Change) =>
    mayBeMissed(history, missed, missed.value === undefined ? 'delete' : 'write', look) ??
    findExcuse(history, 'set-aside writes', missed);
  // Each explanation of the value has the excuses that it needs. Before its first change, the key has no value.
  const explanations = changes
    .filter((source) => source.value === value && source.calledMs <= returnedMs)
    .map((source) => known.filter((each) => replaces(history, each, source)).map(excuseFor));
  if (value === undefined) explanations.push(known.map(excuseFor));
  if (explanations.some((excuses) => excuses.length === 0)) return;
  const last = known.at(-1);
  const text =
    `At ${timeOf(returnedMs)}, ${pathOf(look)} had ${value ?? 'no value'} ${where}. ` +
    (last ? `Site ${last.site} had acknowledged ${last.value ?? 'a delete'} at ${timeOf(last.returnedMs)}.` : '');
  conclude(verdict, { promise: promiseOf(look), text }, explanations.find((excuses) => excuses.every(Boolean))?.[0]);
}

/** In a multi-primary bucket, "a write never loses to a version that its site already had". */
function replaces({ multiPrimary, looks }: History, later: Change, earlier: Change): boolean {
  if (earlier.returnedMs >= later.calledMs) return false;
  if (later.site === earlier.site || !later.isOrdinary || !multiPrimary.has(later.bucket)) return true;
  const hasShown = ({ kind, site, value, returnedMs }: Look) =>
    kind === 'client' && site === later.site && value === earlier.value && returnedMs < later.calledMs;
  return earlier.value !== undefined && looks.some(hasShown);
}

function judgeRegister(history: History, operations: readonly RegisterOperation[], verdict: Verdict): void {
  const mayBeStale = (each: RegisterOperation) =>
    each.kind === 'read' && findExcuse(history, 'stale reads', each, { ...each, asOfMs: each.calledMs }) !== undefined;
  const binding = operations.filter((each) => !mayBeStale(each));
  const inexcusable = findDoubleWrite(history, operations) ?? findViolation(afterLastSplit(history, binding));
  const violation = (inexcusable ?? findViolation(binding)) as RegisterOperation | undefined;
  if (violation === undefined) return;
  const earlier = operations.filter(({ kind, calledMs }) => kind === 'write' && calledMs <= violation.returnedMs);
  const excuse = [...earlier, violation].map((each) => findExcuse(history, 'two histories', each)).find(Boolean);
  const { bucket, key, site, kind, value, onlyIf, returnedMs } = violation;
  const verb = { read: 'returned', write: 'accepted', refused: 'refused' }[kind];
  const condition = onlyIf === undefined ? '' : ` in place of ${onlyIf.value ?? 'nothing'}`;
  const text =
    `At ${timeOf(returnedMs)}, site ${site} ${verb} ${value ?? 'nothing'}${condition} for ${bucket}/${key}. ` +
    'No order of the requests explains that.';
  conclude(verdict, { promise: 'exclusion', text }, inexcusable === undefined ? excuse : undefined);
}

/** Whatever a split has left in the register, it has one history again from the next successful write on. */
function afterLastSplit(history: History, operations: readonly RegisterOperation[]): RegisterOperation[] {
  const excused = operations.filter((each) => findExcuse(history, 'two histories', each));
  const splitMs = Math.max(...excused.map(({ calledMs }) => calledMs));
  const first = operations.find(
    (each) => each.kind === 'write' && each.calledMs > splitMs && each.returnedMs < Infinity,
  );
  if (excused.length === 0 || first === undefined) return [];
  const { onlyIf: _, ...unconditional } = first;
  const follows = ({ calledMs, onlyIf }: RegisterOperation) =>
    calledMs > first.returnedMs || onlyIf?.value === first.value;
  return [unconditional, ...operations.filter(follows)];
}

/** Values never repeat, so two writes without an excuse cannot replace the same one, whatever else is excused. */
function findDoubleWrite(history: History, operations: readonly RegisterOperation[]): RegisterOperation | undefined {
  const writes = operations.filter(
    (each) => each.kind === 'write' && each.returnedMs < Infinity && !findExcuse(history, 'two histories', each),
  );
  return [...Map.groupBy(writes, ({ onlyIf }) => onlyIf?.value).values()].find((same) => same.length > 1)?.[1];
}

function judgeLocks(history: History, verdict: Verdict): void {
  for (const tenures of Map.groupBy(history.tenures, ({ bucket }) => bucket).values()) {
    for (const later of tenures) {
      const { bucket, site, token, askedMs, fromMs, toMs } = later;
      const report = (earlier: Tenure, problem: string, other?: Excuse) => {
        const excuses = [earlier, later].map((each) => findExcuse(history, 'two histories', grantOf(each)));
        const text = `At ${timeOf(fromMs)}, site ${site} granted the lock of ${bucket}${problem} at ${earlier.site}.`;
        conclude(verdict, { promise: 'exclusion', text }, excuses.find(Boolean) ?? other);
      };
      for (const earlier of tenures.filter((each) => each.fromMs < fromMs)) {
        if (fromMs < Math.min(toMs, earlier.toMs)) report(earlier, ', which was held');
        else if (earlier.fromMs < askedMs && earlier.token >= token)
          report(earlier, ' with no higher token than before', findExcuse(history, 'lower tokens', grantOf(earlier)));
      }
    }
  }
}

function grantOf({ bucket, site, askedMs, fromMs, toMs }: Tenure): Request {
  return { bucket, site, calledMs: askedMs, returnedMs: Math.max(fromMs, toMs) };
}
