/**
 * The details of a revision are the fields of its description that say what it contains, such as the task of a model.
 * A mirror keeps those of the upstream in the document of the commit. They are stored as one string, because its
 * parser limits how much the objects in that document may differ.
 */
import { parseJsonWithin } from '../../base/text/json.ts';

export type Details = Readonly<Record<string, unknown>>;

/** The most important field comes first. Counters are left out, because they change all the time. */
const fields = [
  ...['pipeline_tag', 'library_name', 'tags', 'transformersInfo', 'mask_token', 'safetensors'],
  ...['cardData', 'config', 'gguf', 'description', 'citation', 'model-index', 'widgetData'],
];

export const maxDetailsLength = 2 ** 17;
const limits = { maxDepth: 32, maxValues: maxDetailsLength };

/** Returns the details of a description as JSON, without the fields that do not fit. */
export function printDetails(description: Details): string {
  const entries: string[] = [];
  let length = 2;
  for (const name of fields) {
    const entry = printEntry(name, description[name]);
    if (entry === undefined || length + entry.length >= maxDetailsLength) continue;
    entries.push(entry);
    length += entry.length + 1;
  }
  return `{${entries.join()}}`;
}

/** Returns undefined for a missing value, and for one that is nested too deeply or contains itself. */
function printEntry(name: string, value: unknown): string | undefined {
  if (value === undefined || value === null) return undefined;
  try {
    const entry = `"${name}":${JSON.stringify(value)}`;
    parseJsonWithin(`{${entry}}`, limits);
    return entry;
  } catch {
    return undefined;
  }
}

/** Reverses `printDetails`. A text that it cannot have returned has no details. */
export function parseDetails(text: string): Details {
  try {
    const parsed = parseJsonWithin(text, limits) as Details;
    return Object.fromEntries(fields.filter((name) => name in parsed).map((name) => [name, parsed[name]]));
  } catch {
    return {};
  }
}
