/**
 * The texts of a failover, for the command line and the console. They are read at night, so they say what is lost and
 * what to type next. A text begins with its conclusion, and the details follow in indented lines.
 */
import type { GroupTakeOver } from '../admin/group-service.ts';
import type { TakeOver } from '../admin/replication-status.ts';
import { counted } from '../base/counted.ts';
import { printTime } from './describe-links.ts';
import { printBytes, printDuration } from './print.ts';

/** `refused` means that the change needs `--force`. Like `previewed`, it has changed nothing. */
type Result = { readonly result: 'done' | 'previewed' | 'refused' };
type Failure = { readonly result: 'failed'; readonly error: { readonly code: string; readonly message: string } };

export type BucketOutcome = (Result & TakeOver) | (Failure & { readonly bucket: string });
export type GroupOutcome = (Result & GroupTakeOver) | Failure;

export function describeBucket(outcome: BucketOutcome, nowMs: number): string {
  const name = `s3://${outcome.bucket}`;
  if (outcome.result === 'failed') return `${name}: FAILED: ${outcome.error.message}\n`;
  const { result, kind, from, to } = outcome;
  if (kind === 'none') return `${name}: site ${to} is the home already.\n`;
  if (kind === 'planned') {
    return result === 'done'
      ? `${name}: the home has moved from site ${from} to ${to}. No write was lost.\n`
      : `${name}: site ${from} answers, so the home would move to site ${to} without losing a write.\n`;
  }
  const cause = from === to ? 'this site was restored from an old copy' : `site ${from} cannot hand it over`;
  const head = result === 'done' ? `site ${to} is the home now, by force` : `${cause}, so a failover must be forced`;
  const lines = [...describeLoss(outcome, nowMs), ...describeOthers(outcome)];
  return `${name}: ${head}.\n${lines.map((line) => `  ${line}\n`).join('')}`;
}

function describeLoss(takeOver: TakeOver, nowMs: number): string[] {
  const { from, to, via, isLossless, watermarkMs, lastContactMs, pendingChanges, pendingBytes } = takeOver;
  if (isLossless)
    return [
      `No acknowledged write is lost, because site ${via ?? to} is the standby and was ready.`,
      `Writes may still be lost if an operator in site ${from} removed the standby while it was unreachable.`,
    ];
  if (from === to)
    return ['The writes that this copy lacks are lost. The other sites set them aside when they rejoin.'];
  const at = (ms: number) => `${printTime(ms, nowMs)} (${printDuration(nowMs - ms)} ago)`;
  const pending =
    pendingChanges === 0 ? 'nothing' : `${counted(pendingChanges, 'change')} (${printBytes(pendingBytes)})`;
  return [
    watermarkMs === undefined
      ? `Safe: nothing for sure, because site ${via ?? to} has never had a complete copy.`
      : `Safe: everything that site ${from} acknowledged before ${at(watermarkMs)}.`,
    ...(lastContactMs === undefined
      ? []
      : [`Known to be missing: ${pending}, as of the last contact at ${at(lastContactMs)}.`]),
    `Unknown: what site ${from} has acknowledged since. Such writes are missing here, and such deletes are undone.`,
  ];
}

function describeOthers({ via, to, silentSites }: TakeOver): string[] {
  return [
    ...(via === undefined ? [] : [`Site ${via} has the best copy, so it takes over first and hands over to ${to}.`]),
    ...silentSites.map((site) => `Site ${site} does not answer either. Writes that reached only it are missing, too.`),
  ];
}

export function describeGroup(outcome: GroupOutcome): string {
  const name = "The group's home, which manages sites and access keys";
  if (outcome.result === 'failed') return `${name}: FAILED: ${outcome.error.message}\n`;
  const { result, kind, from, to } = outcome;
  if (kind === 'none') return `${name}, is site ${to} already.\n`;
  const move = `${name}, ${result === 'done' ? 'has moved' : 'would move'} from site ${from} to ${to}`;
  if (kind === 'planned') return `${move}.\n`;
  return `${move} by force.\n  Check \`copyset key ls\` afterwards: the last changes of access keys may be missing.\n`;
}

type Context = {
  readonly group: GroupOutcome | undefined;
  /** The command line without `--dry-run` and `--force`. */
  readonly command: string;
  readonly fromSite: string | undefined;
};

/** Returns the paragraphs that follow the reports of all buckets. */
export function nextSteps(buckets: readonly BucketOutcome[], { group, command, fromSite }: Context): string {
  const all = group === undefined ? buckets : [...buckets, group];
  const changes = all.flatMap((each) => (each.result === 'failed' || each.kind === 'none' ? [] : [each]));
  const open = changes.filter(({ result }) => result !== 'done');
  const needsForce = open.some(({ kind }) => kind === 'forced');
  const forced = buckets.flatMap((each) => (each.result === 'done' && each.kind === 'forced' ? [each] : []));
  const failures = all.filter(({ result }) => result === 'failed').length;
  const unchanged = open.length === changes.length ? 'Nothing has changed.' : 'Only the planned moves were made.';
  const paragraphs = [
    fromSite !== undefined && describeScope(fromSite, buckets.length),
    needsForce && 'If the home is only overloaded, try again first.',
    needsForce && `${unchanged} To accept this, keep clients away from the old home, and run:\n\n  ${command} --force`,
    open.length > 0 && !needsForce && `${unchanged} To move the home, run:\n\n  ${command}`,
    forced.length > 0 && describeReturn(forced),
    failures > 0 && `${counted(failures, 'step has', 'steps have')} failed. It is safe to run the command again.`,
  ];
  return paragraphs.map((paragraph) => (paragraph === false ? '' : `\n${paragraph}\n`)).join('');
}

/** A site knows nothing about the buckets of which it has no copy. */
function describeScope(site: string, count: number): string {
  const found = count === 0 ? `This site has no bucket whose home is site ${site}. ` : '';
  return `${found}If site ${site} has buckets without a copy here, run the command in the sites that have them.`;
}

function describeReturn(forced: readonly TakeOver[]): string {
  const [{ bucket, from, to }] = forced as [TakeOver];
  const name = forced.length === 1 ? bucket : 'BUCKET';
  const rejoin = `  copyset bucket rejoin ${name}    # moves what only that site has to s3://${name}.unreplicated`;
  if (from === to) return `Run \`copyset status\` in each other site. If it says that a link has stopped:\n\n${rejoin}`;
  return (
    `Send the clients to site ${to} now. When site ${from} is back, it overwrites nothing.\n` +
    `Run \`copyset status\` there. If it says that a link has stopped, run there:\n\n${rejoin}\n\n` +
    `To make site ${from} the home again, run \`copyset failover ${name}\` there.`
  );
}
