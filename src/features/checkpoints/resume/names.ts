/**
 * Guesses from its name whether a file is saved state. A guess never chooses or deletes a checkpoint. It only makes
 * `latest` warn or refuse. All names are relative to the run.
 */
import { lastNames } from '../../../base/checkpoints/file-roles.ts';

/** Without collectives, each rank of DCP ends with such a file. */
const rankMetadata = /^__\d+\.metadata$/;
const weights = /\.(pt|pth|ckpt|safetensors|distcp|h5|hdf5|keras|msgpack|nemo|gguf|pdparams|ocdbt)([.-]|$)/i;
/** Data sets use these formats too, so such a file counts only if its name says what it is. */
const container = /^[^.]*$|\.(bin|pkl|pickle|joblib|npz|npy|tar|tgz|zip|index)(\.|$)/i;
const stateWord = /model|weights|params|optim|state|checkpoint|ckpt|snapshot|^(last|latest|best)\./i;
const numberedContainer = /^(?!train|val|test|data|shard|token|vocab)[^/]*\d\.(bin|pkl|npz)$/i;
const setting = /^(tokenizer|vocab|spiece|config|hparams|args|training_args)/i;
const log = /tfevents|\.trace\.|\.(log|out|err|txt|csv|tsv|jsonl|wandb|md|html|py|sh|png|jpe?g|gif|svg|pdf|wav|mp4)$/i;
const notState = /\.(ya?ml|toml|cfg|ini|parquet|arrow|ipynb)$|\bstd(out|err)$|^mlruns\/(?!.*\/artifacts\/)/i;
const text = /\.json$/i;
const temporary = /[._-](tmp|temp|partial|incomplete)([./_-]|$)|\.part$|^te?mp[_-]|(^|\/)\.(lr_find|scale_batch)/i;
const output = /(?<![a-z])(evals?|evaluations?|samples?|preds?|predictions?|metrics|rollouts?|profiler?)(?![a-z])/i;
const input = /^(data|datasets?|cache|code)\//i;
/** Without a step, these are the weights with which a run begins. */
const initial = /^(base|pretrained|init|initial|teacher|ref|reference)([-_](model|weights))?[./]/i;
const trained = /last|latest|best|final|optim|(\bep|(?<!-of)[-_]0)\d+\./i;
/** These are weights even in a folder whose name suggests data or results. */
const shard = /\.distcp$|\/(pytorch_|adapter_)?model(-\d+-of-\d+)?\.(safetensors|bin|pt)$/;
/** The name of a checkpoint may have a metric such as `eval_loss=0.3`, which does not make it an output. */
const scored = /\.ckpt(\/|$)|(eval|samples)[\w/]{0,64}[-_=]\d+\.\d/i;
const copy = /(?<![a-z])(best|final|exports?|exported|merged|converted|consolidated|ema|hf)(?![a-z])/i;

/** The first expression that matches finds the step. */
const stepNumbers = [
  /(?<=(?:steps?|iter|iteration|updates?|-ba|^it)[-_=.]?)\d+/i,
  /(?<=(?:checkpoint|ckpt|chkpt|snapshot|epoch|model|weights|state|save)[-_=.]?)\d+(?![\da-z]|-of-)/i,
  /(?<=^|\/)\d+(?=[/.]|$)/,
];

export type Guess = {
  /** The step, and where its digits begin in the name. */
  readonly number?: { readonly step: number; readonly at: number } | undefined;
  readonly isLastFile: boolean;
  /** Whether it seems to have been made from a checkpoint, like `best.ckpt` or an export. */
  readonly isCopy: boolean;
};

export function baseNameOf(name: string): string {
  return name.slice(name.lastIndexOf('/') + 1);
}

export function isTemporary(name: string): boolean {
  return temporary.test(name);
}

export function isKnownLastFile(name: string): boolean {
  const base = baseNameOf(name);
  return lastNames.includes(base) || rankMetadata.test(base);
}

export function isWeights(name: string): boolean {
  const base = baseNameOf(name);
  return (
    !setting.test(base) && !log.test(base) && (weights.test(base) || (container.test(base) && stateWord.test(base)))
  );
}

/** `prefixes` are the texts with which the run's rules expect a name to begin. */
export function guessState(name: string, isLastFile: boolean, prefixes: readonly string[]): Guess | undefined {
  if ((!isLastFile && (log.test(name) || notState.test(name))) || isTemporary(name)) return undefined;
  const number = numberIn(name, prefixes);
  if ((input.test(name) || output.test(name)) && (text.test(name) || !scored.test(name)))
    return shard.test(name) && (number || !input.test(name)) ? { number, isLastFile, isCopy: true } : undefined;
  // Spark ends each data set with `_SUCCESS`.
  const isDataSet = /^\D*_SUCCESS$/.test(name) && !stateWord.test(name);
  if (number === undefined && (isDataSet || (initial.test(name) && !trained.test(name)))) return undefined;
  const guess = { number, isLastFile, isCopy: copy.test(name) };
  if (isLastFile || isWeights(name) || numberedContainer.test(name)) return guess;
  if (number === undefined || setting.test(baseNameOf(name))) return undefined;
  const isSibling = !name.slice(0, number.at).includes('/');
  if (text.test(name))
    return isSibling && (stateWord.test(name) || /^(step|iter|epoch)/i.test(name)) ? guess : undefined;
  return isSibling || (/step|checkpoint|ckpt/i.test(name) && !/^(logs?|wandb|tensorboard|tb)\//.test(name))
    ? guess
    : undefined;
}

function numberIn(name: string, prefixes: readonly string[]): Guess['number'] {
  const at =
    stepNumbers.map((expression) => name.search(expression)).find((index) => index >= 0) ??
    prefixes.find((prefix) => prefix !== '' && name.startsWith(prefix) && /\d/.test(name.charAt(prefix.length)))
      ?.length;
  return at === undefined ? undefined : { at, step: Number.parseInt(name.slice(at), 10) };
}
