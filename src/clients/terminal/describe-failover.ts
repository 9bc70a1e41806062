/**
 * The texts of a failover and a failback, for the command line and the console. They are read at night, so they say
 * what is lost and what to type next. A text begins with its conclusion, and the details follow in indented lines.
 */

import { sh } from '../../base/shell.ts';
import { counted } from '../../base/text/counted.ts';
import { type FailoverStep, needsForce } from '../../contracts/admin/failover-service.ts';
import type { RejoinReport, TakeOver } from '../../contracts/admin/replication-status.ts';
import { printTime } from './describe-links.ts';
import { printBytes, printDuration, printLine } from './print.ts';

const maxSkewMs = 5_000;

/** Identifies a step in all reports. Two sites can have targets of the same name, and a bucket can move twice. */
export function keyOfStep({ what, name, from, to }: FailoverStep): string {
  return `${what} ${name} ${from} ${to}`;
}

/** Describes a step of the plan with what it may lose, or a step that has ended with its result. */
export function describeStep(step: FailoverStep, nowMs: number): string {
  const [conclusion, ...details] = linesOf(step, nowMs);
  return `${subjectOf(step)}: ${conclusion}\n${details.map((line) => `  ${line}\n`).join('')}`;
}

function subjectOf({ what, name }: FailoverStep): string {
  if (what === 'pair') return 'The role of the active site, which decides the names of buckets';
  if (what === 'group') return "The group's home, which manages sites and access keys";
  return what === 'target' ? `Target ${name}` : what === 'edge' ? `Edge ${name}` : `s3://${name}`;
}

function linesOf(step: FailoverStep, nowMs: number): string[] {
  const { what, from, to, kind, result, takeOver } = step;
  const isDone = result === 'done';
  if (result === 'failed') return [`FAILED: ${step.error?.message}`];
  if (result === 'skipped')
    return [what === 'standby' ? `keeps waiting for site ${from}.` : 'stays as it is.', step.reason ?? ''];
  if (what === 'rejoin') return step.rejoin === undefined ? plannedRejoin(step) : describeRejoin(step.rejoin, from);
  if (what === 'standby')
    return isDone
      ? [`writes no longer wait for site ${from}.`]
      : [
          `writes stop waiting for the standby, site ${from}, until it is back.`,
          `Until then, acknowledged writes can be lost with site ${to}.`,
        ];
  if (kind === 'none') return [`stays in site ${to}.`];
  if (isDone) {
    const how = kind === 'forced' ? ', by force.' : what === 'bucket' ? '. No write was lost.' : '.';
    return [`has moved from site ${from} to ${to}${how}`];
  }
  if (kind === 'planned') return describeMove(step);
  const cause = from === to ? 'this site was restored from an old copy' : `site ${from} cannot hand it over`;
  const details = takeOver === undefined ? [] : [...describeLoss(takeOver, nowMs), ...describeOthers(takeOver)];
  return [`${cause}, so site ${to} takes it by force.`, ...details];
}

function describeMove({ what, from, to, takeOver }: FailoverStep): string[] {
  const { lostUploads: uploads, lostLocks } = takeOver ?? {};
  const more = uploads === undefined ? 0 : uploads.count - uploads.keys.length;
  const losses = [
    what === 'bucket' &&
      takeOver === undefined &&
      'If it has open uploads that would be aborted, the move needs --force.',
    uploads !== undefined &&
      `This aborts ${counted(uploads.count, 'open upload')} that site ${to} cannot continue: ` +
        `${uploads.keys.map(printLine).join(', ')}${more > 0 ? ` and ${more} more` : ''}.`,
    lostLocks !== undefined && `This ends ${counted(lostLocks, 'lock')}, which stops the jobs that hold them.`,
  ].filter((loss) => loss !== false);
  return [`moves from site ${from} to ${to}. ${losses.length === 0 ? 'Nothing' : 'No write'} is lost.`, ...losses];
}

function plannedRejoin({ from }: FailoverStep): string[] {
  return [
    `this site's copy becomes equal to that in site ${from}.`,
    'Writes and deletes that only this site has are set aside. Its changes of tags and settings are undone.',
  ];
}

function describeRejoin({ setAside, undoneDeletes, changedSettings }: RejoinReport, home: string): string[] {
  const lines = [
    `this site's copy is equal to that in site ${home}.`,
    setAside > 0 && `Set aside: ${counted(setAside, 'write')}.`,
    undoneDeletes > 0 &&
      `Brought back: ${counted(undoneDeletes, 'version')} that only this site had deleted or replaced.`,
    changedSettings.length > 0 && `Replaced settings: ${changedSettings.join(', ')}.`,
  ];
  return lines.filter((line) => line !== false);
}

function describeLoss(takeOver: TakeOver, nowMs: number): string[] {
  const { from, to, via, isLossless, watermarkMs, lastContactMs, pendingChanges, pendingBytes } = takeOver;
  const at = (ms: number) => `${printTime(ms, nowMs)} (${printDuration(nowMs - ms)} ago)`;
  if (isLossless) {
    const contact = lastContactMs === undefined ? '' : ` at ${at(lastContactMs)}`;
    return [
      `Site ${via ?? to} was the ready standby at its last contact with site ${from}${contact}.`,
      `So it has every acknowledged write, unless it was restored from an old copy, or site ${from} has gone on ` +
        'without it.',
    ];
  }
  if (from === to)
    return ['The writes that this copy lacks are lost. The other sites set them aside when they rejoin.'];
  const pending =
    pendingChanges === 0 ? 'nothing' : `${counted(pendingChanges, 'change')} (${printBytes(pendingBytes)})`;
  return [
    watermarkMs === undefined
      ? `Safe: nothing for sure, because site ${via ?? to} has no watermark from site ${from}.`
      : describeWatermark(from, { watermarkMs, lastContactMs: lastContactMs ?? nowMs }, at),
    ...(lastContactMs === undefined
      ? []
      : [`Known to be missing: ${pending}, as of the last contact at ${at(lastContactMs)}.`]),
    `Unknown: what site ${from} has acknowledged since. Such writes are missing here, and such deletes are undone.`,
  ];
}

/** The watermark is a time on the old home's clock, so it can be later than the last contact only if that is wrong. */
function describeWatermark(
  site: string,
  { watermarkMs, lastContactMs }: { watermarkMs: number; lastContactMs: number },
  at: (ms: number) => string,
) {
  if (watermarkMs - lastContactMs < maxSkewMs)
    return `Safe: everything that site ${site} acknowledged before ${at(watermarkMs)}.`;
  const skew = printDuration(watermarkMs - lastContactMs);
  return `Safe: unknown, because the clock of site ${site} was at least ${skew} ahead.`;
}

function describeOthers({ via, to, silentSites }: TakeOver): string[] {
  return [
    ...(via === undefined ? [] : [`Site ${via} has the best copy, so it takes over first and hands over to ${to}.`]),
    ...silentSites.map((site) => `Site ${site} does not answer either. Writes that reached only it are missing, too.`),
  ];
}

/** Returns the risks of a plan that no single step shows. The list is empty unless a step is forced. */
export function describeRisks(plan: readonly FailoverStep[]): string[] {
  const from = plan.find(({ kind, result }) => kind === 'forced' && result !== 'skipped' && result !== 'failed')?.from;
  if (from === undefined) return [];
  return [
    `If site ${from} is only cut off, it goes on acknowledging writes that will not be in the buckets. Keep clients ` +
      'away from it.',
    'An access key or an edge that was revoked just before the outage may still be active. Check `copyset key ls` ' +
      'and `copyset edge ls`.',
    'A lock may be granted again early, while its previous holder still runs. Writes with the old token are refused.',
  ];
}

/** The words of the command without `--dry-run` and `--force`, and the flags that name the store. */
export type CommandLine = { readonly words: readonly string[]; readonly storeFlags: readonly string[] };

/** Returns the paragraphs that follow the steps. */
export function nextSteps(steps: readonly FailoverStep[], { words, storeFlags }: CommandLine): string[] {
  const command = sh`copyset ${words} ${storeFlags}`;
  const open = steps.filter(({ result, kind }) => (result === 'previewed' || result === 'refused') && kind !== 'none');
  const toRun = open.some(needsForce)
    ? `Nothing has changed. To accept this, run:\n\n  ${command} --force`
    : `Nothing has changed. To carry this out, run:\n\n  ${command}`;
  return [...(open.length > 0 ? [toRun] : []), ...describeFollowUp(steps, storeFlags)];
}

/** Returns the paragraphs that say what to do about the steps that have ended. A command follows an empty line. */
export function describeFollowUp(steps: readonly FailoverStep[], storeFlags: readonly string[]): string[] {
  const forced = steps.filter(({ what, kind, result }) => what === 'bucket' && kind === 'forced' && result === 'done');
  const [first] = forced;
  // Only a failback has a second step for a bucket, and its site is back already.
  const isReturned = steps.some((step) => step !== first && step.what === 'bucket' && step.name === first?.name);
  const failures = steps.filter(({ result }) => result === 'failed').length;
  const paragraphs = [
    first !== undefined && !isReturned && describeReturn(first, [...new Set(forced.map(({ to }) => to))]),
    steps.some(({ rejoin }) => rejoin !== undefined && rejoin.setAside + rejoin.undoneDeletes > 0) &&
      `To see what was set aside, run:\n\n  ${sh`copyset unreplicated ${storeFlags}`}`,
    failures > 0 && `${counted(failures, 'step has', 'steps have')} failed. It is safe to run the command again.`,
  ];
  return paragraphs.filter((paragraph) => paragraph !== false);
}

function describeReturn({ from, to }: FailoverStep, homes: readonly string[]): string {
  if (from === to) return 'Run `copyset status` in each other site. It says whether that site must rejoin.';
  const where = homes.length === 1 ? `${to} now` : `${homes.join(' or ')} now, whichever has their buckets`;
  return `Send the clients of site ${from} to site ${where}. When it is back, run \`copyset failback\` there.`;
}
