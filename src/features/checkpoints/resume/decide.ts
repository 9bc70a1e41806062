/**
 * Decides from which checkpoint a job resumes. This file does no I/O.
 *
 * Going back some steps only costs time, so it gets a warning. Wrongly starting from scratch or continuing an abandoned
 * branch can cost the run, so signs of either cause a refusal.
 */
import { versionOf } from '../../../base/checkpoints/pattern.ts';
import { shellWord } from '../../../base/shell-word.ts';
import { printLine } from '../../../clients/terminal/print.ts';
import type { Checkpoint } from '../judge.ts';
import { type Doubt, doubtsAbout, type Evidence } from './doubts.ts';
import { isKnownLastFile } from './names.ts';

/** Without a problem and without a checkpoint, the job starts from scratch. */
type Decision =
  | { readonly problem: string }
  | { readonly checkpoint: Checkpoint | undefined; readonly warnings: readonly string[] };

const maxNamed = 3;

export function decide(evidence: Evidence): Decision {
  const { checkpoints } = evidence;
  const chosen = checkpoints.findLast(({ state }) => state === 'complete');
  // The texts contain keys, and jobs print them as they are.
  const doubts = [
    ...(chosen ? aboutOrder(chosen, evidence) : aboutStartingAnew(evidence)),
    ...doubtsAbout(chosen, evidence),
    ...(chosen ? [] : aboutCopies(evidence)),
    ...aboutHigherSteps(chosen, evidence),
    ...(chosen ? aboutSize(chosen, evidence) : []),
  ].map((doubt) => ({ ...doubt, text: printLine(doubt.text) }));
  const problem = doubts.find(({ forbids }) => forbids)?.text;
  return problem === undefined ? { checkpoint: chosen, warnings: doubts.map(({ text }) => text) } : { problem };
}

/**
 * Returns a finished checkpoint that has the same step as the chosen one, or a lower step and a later date. Revisions
 * do not count here, because a tag, a move or the scan of a replica would otherwise hide a rollback.
 */
export function findRival(chosen: Checkpoint, checkpoints: readonly Checkpoint[]): Checkpoint | undefined {
  return checkpoints.findLast((each) => {
    if (each === chosen || each.lastFile === undefined || each.step > chosen.step) return false;
    if (each.step < chosen.step) return each.lastFile.record.modifiedAtMs > (chosen.lastFile?.record.modifiedAtMs ?? 0);
    const [own, other] = [attemptOf(chosen), attemptOf(each)];
    const isRepeated = own.name === other.name && (own.epoch - other.epoch || own.version - other.version) > 0;
    return each.state === 'complete' && !isRepeated;
  });
}

/** A resumed job of Lightning may save its step again, with the next version or the next epoch in the name. */
function attemptOf({ path }: Checkpoint) {
  const { name, version } = versionOf(path);
  const at = /\.ckpt\/?$/.test(name) ? name.lastIndexOf('/', name.length - 2) + 1 : name.length;
  const [folder, file, epoch] = [name.slice(0, at), name.slice(at), /(?<=epoch=)\d{1,9}/];
  return { name: folder + file.replace(epoch, ''), epoch: Number(epoch.exec(file)?.[0] ?? 0), version };
}

function* aboutOrder(chosen: Checkpoint, { checkpoints, folder, urlOf }: Evidence): Generator<Doubt> {
  const url = urlOf(chosen.path);
  const rival = findRival(chosen, checkpoints);
  if (rival !== undefined) {
    const isTwin = rival.step === chosen.step;
    const text =
      `${urlOf(rival.path)} ${isTwin ? 'has the same step as' : 'was written after'} ${url}, ` +
      'as after a rollback, with two jobs in one folder, or when a clock was ahead. ' +
      'Move or delete the checkpoints that you have given up, or name the one to resume from' +
      (isTwin ? '' : `. If the highest step is the right one, run ${acceptCommand(urlOf(folder))}`);
    yield { text, forbids: true };
  }
  const twin = checkpoints.find((each) => each !== chosen && each.step === chosen.step && each.state === 'complete');
  if (twin !== undefined)
    yield { text: `${url} has replaced ${urlOf(twin.path)}. Delete the older one if you have given it up` };
  const begun = checkpoints.findLast(
    ({ step, state, newest }) => step < chosen.step && state === 'incomplete' && newest.atMs > chosen.newest.atMs,
  );
  if (begun !== undefined)
    yield {
      text: `${urlOf(begun.path)} is incomplete, but newer than ${url}. After a rollback, delete the higher steps`,
    };
}

/** An empty object is what a job can leave in its first save. An empty folder with a last file has lost its shards. */
export function showsProgress({ lastFile, path, bytes }: Checkpoint): boolean {
  return lastFile !== undefined && (bytes > 0 || path.endsWith('/'));
}

function* aboutStartingAnew(evidence: Evidence): Generator<Doubt> {
  const { checkpoints, folder, urlOf } = evidence;
  const finished = checkpoints.findLast(showsProgress);
  if (finished !== undefined)
    yield { text: `No checkpoint of ${urlOf(folder)} is complete. ${explain(finished, evidence)}`, forbids: true };
}

function* aboutCopies({ checkpoints, urlOf }: Evidence): Generator<Doubt> {
  const copied = checkpoints.findLast(({ isCopied, state }) => isCopied && state === 'incomplete');
  if (copied === undefined) return;
  const text =
    `${urlOf(copied.path)} lacks its last file, perhaps because an import or an upload has not ended. ` +
    'Finish or repeat that, or delete the folder to start from scratch';
  yield { text, forbids: true };
}

function* aboutHigherSteps(chosen: Checkpoint | undefined, evidence: Evidence): Generator<Doubt> {
  const { checkpoints, urlOf } = evidence;
  const higher = checkpoints.slice(chosen ? checkpoints.indexOf(chosen) + 1 : 0).reverse();
  const [highest] = higher;
  // Any job that is killed in a save leaves one incomplete checkpoint.
  if (highest === undefined || (higher.length === 1 && highest.state === 'incomplete')) return;
  const result = chosen
    ? `Resuming from ${urlOf(chosen.path)} (${chosen.bytes} bytes) goes back ${highest.step - chosen.step} steps`
    : 'The job starts from scratch';
  const finishedFirst = [...higher.filter(({ lastFile }) => lastFile), ...higher.filter(({ lastFile }) => !lastFile)];
  const reasons = finishedFirst.slice(0, maxNamed).map((each) => explain(each, evidence));
  const more = higher.length > maxNamed ? [`\`copyset checkpoint ls\` shows ${higher.length - maxNamed} more`] : [];
  yield { text: [result, ...reasons, ...more].join('. ') };
}

function* aboutSize(chosen: Checkpoint, { checkpoints, urlOf }: Evidence): Generator<Doubt> {
  const { path, bytes, hasShards, isAccepted, lastFile } = chosen;
  if (isAccepted) return;
  const advice = 'If it does not load, delete it';
  const recent = checkpoints.filter(({ state }) => state === 'complete').slice(-5);
  const larger = recent.findLast((each) => 0.9 * each.bytes > bytes);
  if (larger !== undefined)
    yield { text: `${urlOf(path)} has only ${bytes} bytes, while step ${larger.step} has ${larger.bytes}. ${advice}` };
  else if (!hasShards && isKnownLastFile(lastFile?.record.key ?? ''))
    yield { text: `${urlOf(path)} has nothing but its last file. ${advice}` };
}

function explain(checkpoint: Checkpoint, evidence: Evidence): string {
  const { path, state, bytes } = checkpoint;
  const url = evidence.urlOf(path);
  if (state === 'incomplete') return `${url} lacks its last file`;
  const fault =
    state === 'undersized'
      ? `has only ${bytes} bytes, as if its save was cut short`
      : `is changed: ${causeOfChange(checkpoint)}`;
  return `${url} ${fault}. ${remedyFor(checkpoint, evidence)}`;
}

/** Without --force, `accept` refuses to hide that a lower step was saved later. */
function remedyFor(checkpoint: Checkpoint, { checkpoints, folder, urlOf }: Evidence): string {
  const { path, step, state } = checkpoint;
  const savedAtMs = ({ lastFile, newest }: Checkpoint) => lastFile?.record.modifiedAtMs ?? newest.atMs;
  const later = checkpoints.findLast((each) => each.step < step && savedAtMs(each) > savedAtMs(checkpoint));
  const condition = state === 'undersized' ? 'it is whole' : 'its files belong together';
  if (later === undefined) return `If ${condition}, run ${acceptCommand(urlOf(path))}`;
  const doubt = `Step ${later.step} was saved after it. If that was no rollback`;
  return state === 'changed' && later.state === 'changed'
    ? `${doubt}, but a finished copy of the whole run, run ${acceptCommand(urlOf(folder), '--force')}`
    : `${doubt}, and ${condition}, run ${acceptCommand(urlOf(path), '--force')}`;
}

function causeOfChange({ path, lastFile, newest, newestOtherFile: other }: Checkpoint): string {
  if (newest.atMs === lastFile?.record.modifiedAtMs) return 'an undo may have restored only some of its files';
  const name = other?.modifiedAtMs === newest.atMs ? other.key.slice(path.length) : 'an open upload';
  return `${name} was written after its last file`;
}

export function acceptCommand(...words: readonly string[]): string {
  return `\`copyset checkpoint accept ${words.map(shellWord).join(' ')}\``;
}
