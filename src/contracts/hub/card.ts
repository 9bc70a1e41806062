/**
 * Derives the details of a revision from its files, as huggingface.co does: from the YAML at the top of README.md,
 * which is called the card, and from the config.json of transformers. Anyone who may commit chooses these texts, so a
 * text that is invalid or too costly only has fewer details.
 */
import * as v from 'valibot';
import { parseDocument, visit } from 'yaml';
import { parseJsonWithin } from '../../base/text/json.ts';
import type { Details } from './details.ts';

/** The parser holds the thread, so it gets at most this many tokens. */
const maxTokens = 2000;
const configLimits = { maxDepth: 32, maxValues: 100_000 };

/** The task that the name of a model's class implies. The first match applies. */
const tasks: readonly (readonly [RegExp, string])[] = [
  [/(?:ForCausalLM|LMHeadModel)$/, 'text-generation'],
  [/ForMaskedLM$/, 'fill-mask'],
  [/^(?:Wav2Vec2|WavLM|Hubert|SEW|UniSpeech|Data2VecAudio)\w*ForSequenceClassification$/, 'audio-classification'],
  [/ForSequenceClassification$/, 'text-classification'],
  [/ForTokenClassification$/, 'token-classification'],
  [/ForImageClassification$/, 'image-classification'],
  [/For(?:Semantic|Instance|Universal)?Segmentation$/, 'image-segmentation'],
  [/ForObjectDetection$/, 'object-detection'],
  [/ForAudioClassification$/, 'audio-classification'],
  [/ForCTC$|^WhisperForConditionalGeneration$/, 'automatic-speech-recognition'],
  [/^(?:(?:Distil|Modern|Nomic)?Bert|(?:XLM)?Roberta|Albert|Deberta(?:V2)?|Electra|MPNet)Model$/, 'feature-extraction'],
];

/** Each value of these fields of a card becomes a tag, with this prefix. */
const tagPrefixes = {
  tags: '',
  language: '',
  license: 'license:',
  base_model: 'base_model:',
  datasets: 'dataset:',
  task_categories: 'task_categories:',
  size_categories: 'size_categories:',
};

const configSchema = v.object({ model_type: v.string(), architectures: v.nullish(v.array(v.string()), []) });

/** The texts are the beginnings of the two files. A file that does not exist is empty. */
export function detailsOfFiles(readme: string, configJson: string): Details {
  const [card, config] = [parseCard(readme), parseConfig(configJson)];
  const [architecture = ''] = config?.architectures ?? [];
  const task = textsOf(card?.pipeline_tag)[0] ?? tasks.find(([pattern]) => pattern.test(architecture))?.[1];
  const library = textsOf(card?.library_name)[0] ?? (config && 'transformers');
  const ofCard = Object.entries(tagPrefixes).flatMap(([field, prefix]) =>
    textsOf(card?.[field]).map((text) => prefix + text),
  );
  const tags = [...new Set(textsOf([library, config?.model_type, task, ...ofCard]))];
  return { pipeline_tag: task, library_name: library, tags, cardData: card, config };
}

/** Most fields of a card may be one text or a list of texts. */
function textsOf(value: unknown): string[] {
  return [value].flat().filter((each): each is string => typeof each === 'string' && each !== '');
}

/** Separates the YAML at the top of README.md from the Markdown. */
export function splitCard(readme: string): { readonly yaml: string | undefined; readonly body: string } {
  const [head = '', yaml] = /^\s*---\r?\n(.*?\n)---[ \t]*\r?(?:\n|$)/s.exec(readme) ?? [];
  return { yaml, body: readme.slice(head.length) };
}

function parseCard(readme: string): Details | undefined {
  const { yaml } = splitCard(readme);
  if (yaml === undefined) return undefined;
  try {
    const document = parseDocument(shortened(yaml), { uniqueKeys: false, stringKeys: true, prettyErrors: false });
    if (document.errors.length > 0) return undefined;
    // Each line of aliases can double the size of the result.
    visit(document, { Alias: () => visit.REMOVE });
    const card: unknown = document.toJS();
    if (typeof card !== 'object' || card === null || Array.isArray(card)) return undefined;
    return safeForPython({ ...card });
  } catch {
    return undefined;
  }
}

const resultSchema = v.object({ source: v.nullish(v.object({ url: v.string() })) });
const modelIndexSchema = v.array(v.object({ results: v.nullish(v.array(resultSchema)) }));

/**
 * The Python client passes the fields of a card to a constructor, also in `snapshot_download`. That fails on the names
 * of its own parameters, on a result whose source has no URL, and if `tags` is neither a text nor a list.
 */
function safeForPython(card: Details): Details {
  const isSafe = ([name, value]: [string, unknown]) =>
    name === 'model-index' ? v.is(modelIndexSchema, value) : name !== 'self' && name !== 'ignore_metadata_errors';
  return {
    ...Object.fromEntries(Object.entries(card).filter(isSafe)),
    ...('tags' in card && { tags: textsOf(card.tags) }),
  };
}

/** Leaves out the most costly fields until the rest fits. The results of benchmarks are often very long. */
function shortened(yaml: string): string {
  const fields = yaml.split(/^(?=\w)/m, maxTokens).map((text) => ({ text, tokens: countTokens(text) }));
  const cheapestFirst = fields.toSorted((left, right) => left.tokens - right.tokens);
  const kept = new Set<(typeof fields)[number]>();
  let tokens = 0;
  for (const field of cheapestFirst) {
    tokens += field.tokens;
    if (tokens <= maxTokens) kept.add(field);
  }
  return fields.map((field) => (kept.has(field) ? field.text : '')).join('');
}

/** Counts words, signs and lines. A long word or a long run of spaces counts several times. */
function countTokens(text: string): number {
  return text.match(/\w{1,32} ?| {1,32}|./gs)?.length ?? 0;
}

function parseConfig(json: string): v.InferOutput<typeof configSchema> | undefined {
  try {
    // Python writes these numbers, although JSON does not have them.
    const standard = json.replaceAll(/(?<=[\s:,[-])(?:Infinity|NaN)(?=[\s,\]}])/g, '0');
    return v.parse(configSchema, parseJsonWithin(standard, configLimits), { abortEarly: true });
  } catch {
    return undefined;
  }
}
