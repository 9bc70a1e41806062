/** Weighs the files that no rule recognizes against an answer of `latest`. This file does no I/O. */
import { shellWord } from '../../../base/shell-word.ts';
import type { Checkpoint } from '../judge.ts';
import { areAlike } from '../sizes.ts';
import { baseNameOf } from './names.ts';
import type { Family, Stray, Survey, SurveyedRun } from './survey.ts';

export type Evidence = SurveyedRun & { readonly survey: Survey; readonly urlOf: (key: string) => string };

/** A doubt that `forbids` the answer makes `latest` refuse. Any other one is a warning. */
export type Doubt = { readonly text: string; readonly forbids?: boolean };

/** A file such as `last.ckpt` belongs to the same save as a checkpoint if it follows within this time. */
const sameSaveMs = 10 * 60_000;

const recentSaves = 20;

/** `chosen` is undefined if the job would start from scratch. */
export function doubtsAbout(chosen: Checkpoint | undefined, evidence: Evidence): Doubt[] {
  const { survey, urlOf } = evidence;
  const doubts = [aboutLastFiles(chosen, evidence), aboutStrays(chosen, evidence)].filter((each) => each !== undefined);
  if (survey.gapAfter === undefined) return doubts;
  const text =
    `The run has so many files that some after ${urlOf(survey.gapAfter)} were not searched ` +
    'for checkpoints that no rule recognizes. Keep logs and data in another folder';
  return [...doubts, { text }];
}

/** Finds folders that seem finished, although they lack the last file of their rule. */
function aboutLastFiles(chosen: Checkpoint | undefined, { survey, urlOf }: Evidence): Doubt | undefined {
  const folders = [...survey.contents]
    .map(([{ path, step, bytes }, contents]) => ({ path, step, bytes, ...contents }))
    .filter(({ step, hasTemporary }) => step > (chosen?.step ?? -1) && !hasTemporary)
    .sort((left, right) => right.step - left.step);
  const ended = folders.filter(({ lastFile, expected }) => lastFile !== undefined && !isOtherPart(lastFile, expected));
  const largest = folders.reduce((most, { bytes }) => Math.max(most, bytes), 1);
  const fullSized = folders.filter(({ bytes }) => areAlike([bytes, largest], 0.1));
  // The Trainer of transformers writes no last file, and often keeps only one checkpoint.
  const ofTrainer = folders.find(({ hasTrainerState, weights }) => hasTrainerState && weights);
  // Once the rule has worked, one other last file is more likely a part of an interrupted save.
  const moved = ended.find(
    ({ lastFile = '', expected }) => expected.includes(baseNameOf(lastFile)) && !survey.innerLastFiles.has(lastFile),
  );
  const withState = folders.filter(({ lastFile, weights }) => lastFile ?? weights);
  const finished =
    chosen === undefined
      ? (ended[0] ?? ofTrainer ?? firstOf(withState, 2) ?? firstOf(fullSized, 3))
      : (moved ?? firstOf(ended, 3));
  const suspect = finished ?? (chosen ? undefined : withState[0]);
  if (suspect === undefined) return undefined;
  const { path, lastFile, weights, expected, file = '' } = suspect;
  const text =
    `${urlOf(path + (lastFile ?? weights ?? file))} looks like a part of a finished checkpoint, ` +
    `but its folder lacks the last file ${expected.join(' or ')}. ` +
    'If the save has ended, set the rule again with the --last-file that the job writes last' +
    `${lastFile ? `, such as ${shellWord(lastFile)}` : ''}. ` +
    'If the run is being copied, finish that. Otherwise, delete the incomplete folders';
  return finished ? { text, forbids: true } : { text: `The job starts from scratch. ${text}` };
}

/** A rule that names `optimizer/.metadata` expects `model/.metadata` to come earlier. */
function isOtherPart(name: string, expected: readonly string[]): boolean {
  return name.includes('/') && expected.some((each) => each.endsWith(`/${baseNameOf(name)}`));
}

function firstOf<T>(items: readonly T[], atLeast: number): T | undefined {
  return items.length >= atLeast ? items[0] : undefined;
}

function aboutStrays(chosen: Checkpoint | undefined, evidence: Evidence): Doubt | undefined {
  const { survey, folder, urlOf } = evidence;
  const [worst] = [...survey.families.values()]
    .flatMap((family) => (chosen ? (weigh(family, chosen, evidence) ?? []) : { stray: family.highest, forbids: true }))
    .sort(
      (left, right) =>
        Number(right.forbids) - Number(left.forbids) ||
        Number(right.stray.isLastFile) - Number(left.stray.isLastFile) ||
        (right.stray.number?.step ?? -1) - (left.stray.number?.step ?? -1) ||
        right.stray.atMs - left.stray.atMs,
    );
  if (worst === undefined) return undefined;
  const { stray, forbids } = worst;
  const what = chosen ? `a later checkpoint than ${urlOf(chosen.path)}` : 'a checkpoint';
  const text =
    `${urlOf(folder + stray.name)} looks like ${what}, but no rule of this run recognizes it. ` +
    `To resume from it, ${adviceFor(stray, evidence)}. Otherwise, move it and similar files out of the run`;
  return { text, forbids };
}

/** Returns the member of a family that casts doubt on the chosen checkpoint, if any does. */
function weigh({ highest, newest, oldestMs }: Family, chosen: Checkpoint, { folder, checkpoints }: Evidence) {
  const { atMs } = chosen.newest;
  const isLater = newest.atMs > atMs;
  if (highest.number === undefined || newest.number === undefined)
    return !newest.isCopy && newest.atMs > atMs + sameSaveMs ? { stray: newest, forbids: false } : undefined;
  // Files that alternate with the checkpoints accompany them, like an optimizer's state in its own file.
  const isAmid = (each: Checkpoint) => oldestMs < each.newest.atMs && each.newest.atMs < newest.atMs;
  const takesTurns = isAmid(chosen) || (!isLater && checkpoints.slice(-recentSaves).some(isAmid));
  const mayReplace = !highest.isCopy && !takesTurns;
  const isSibling = !highest.name.slice(0, highest.number.at).includes('/');
  if (highest.number.step > chosen.step) return { stray: highest, forbids: mayReplace && (isLater || isSibling) };
  if (!isLater || !mayReplace || !isSibling) return undefined;
  const name = chosen.path.slice(folder.length);
  const isSameKind = name.endsWith('/') ? newest.isLastFile : name.split('.').at(-1) === newest.name.split('.').at(-1);
  if (!isSameKind) return undefined;
  // Lightning also numbers files by their epoch, or by how often Slurm has requeued the job. Neither is a step.
  const isOtherCount = /step/.test(name) && /(epoch|hpc_ckpt).?$/.test(newest.name.slice(0, newest.number.at));
  if (isOtherCount) return { stray: newest, forbids: false };
  const isRetry = newest.number.step < chosen.step || /\d[-_.]v\d+[./]/.test(newest.name);
  return { stray: newest, forbids: isRetry };
}

function adviceFor({ name, number, isLastFile }: Stray, { folder, urlOf }: Evidence): string {
  if (number === undefined || /['*{}]/.test(folder + name))
    return 'give its URL to the job, or rename it so that it matches the rule';
  const start = name.lastIndexOf('/', number.at) + 1;
  const end = name.indexOf('/', number.at) + 1 || name.length;
  const run = urlOf(folder + name.slice(0, start));
  const pattern = name.slice(start, end).replaceAll(/\d+/g, (_, at) => (start + at === number.at ? '{step}' : '{n}'));
  const lastFile = end === name.length ? '' : ` --last-file ${isLastFile ? `'${name.slice(end)}'` : 'NAME'}`;
  const command = `run \`copyset checkpoint rule '${run}${pattern}'${lastFile} --yes\``;
  return start === 0 ? command : `${command} unless such a rule exists, and ask for the run ${shellWord(run)}`;
}
