/**
 * Encodes examples of every record that the program defines, including the messages between sites. A running store
 * writes many records and fields only in rare states, so the values are made up from the definitions.
 */
import { execFileSync } from 'node:child_process';
import { json } from 'node:stream/consumers';
import { isDeepStrictEqual } from 'node:util';
import { hex } from '../../../../src/base/bytes.ts';
import { ByteWriter } from '../../../../src/base/streams/byte-stream.ts';
import { checksumKinds, checksumTypes } from '../../../../src/contracts/s3/checksum.ts';
import type { FieldCodec } from '../../../../src/store/catalog/codec.ts';
import { type Definition, loadDefinitions, partsOf } from './definitions.ts';

/** A line of records.jsonl. Names are not unique, so the tags are part of a record's identity. */
export type StoredRecord = {
  readonly name: string;
  readonly tags: Readonly<Record<string, number>>;
  readonly examples: readonly { readonly bytes: string; readonly value: unknown }[];
};

function toJson(value: unknown): unknown {
  if (value instanceof Uint8Array) return { hex: hex(value) };
  if (value instanceof Map || Array.isArray(value)) return [...value].map(toJson);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, toJson(each)]));
}

const [id, otherId, blockName] = ['0123456789abcdef', 'fedcba9876543210', `1e${'ab'.repeat(32)}`];

/** A field that is not composed of others gets the first of these values that it can store. */
const plainValues: readonly unknown[] = [
  Uint8Array.of(0, 1, 255),
  'café',
  id,
  blockName,
  true,
  1.5,
  2 ** 40 + 1,
  [1, 2, 3, 300, 300],
  ['example.com:9002'],
  { colour: 'blue' },
  { name: blockName, bytes: 300 },
  { kind: checksumKinds[1], type: checksumTypes[0], digest: Uint8Array.of(1, 2, 3, 4) },
  [{ kind: 'nvme', copies: 2 }],
  [{ volume: id, earlier: [otherId], vacatedBy: otherId }],
  new Map([[300, [id, otherId]]]),
];

function canStore(codec: FieldCodec<unknown>, value: unknown): boolean {
  try {
    const writer = new ByteWriter();
    codec.write(writer, value);
    return isDeepStrictEqual(toJson(codec.decode(writer.finish())), toJson(value));
  } catch {
    return false;
  }
}

/** An enumeration has one value for each word, and any other type has one value. */
function valuesOf(codec: FieldCodec<unknown>, key: string): readonly unknown[] {
  const { words, item, record } = partsOf.get(codec) ?? {};
  if (words !== undefined) return words;
  if (item !== undefined) return [valuesOf(item, key)];
  if (record !== undefined) return recordsOf(record).slice(0, 1);
  const value = plainValues.find((each) => canStore(codec, each));
  if (value === undefined) throw new Error(`The field ${key} has a new type. Add a value of it to plainValues.`);
  return [value];
}

/** Returns a record with the required fields, one with all fields, and one for each further word of an enumeration. */
function recordsOf({ fields }: Definition): Record<string, unknown>[] {
  const all = fields.map((field) => ({ ...field, values: valuesOf(field.codec, field.key) }));
  const recordWith = (some: typeof all) => Object.fromEntries(some.map(({ key, values }) => [key, values[0]]));
  const least = recordWith(all.filter(({ optional }) => !optional));
  const further = all.flatMap(({ key, values }) => values.slice(1).map((value) => ({ ...least, [key]: value })));
  return [least, ...(all.some(({ optional }) => optional) ? [recordWith(all)] : []), ...further];
}

function encode(definition: Definition): StoredRecord {
  return {
    name: definition.name,
    tags: Object.fromEntries(definition.fields.map(({ key, tag }) => [key, tag])),
    examples: recordsOf(definition).map((value) => ({ bytes: hex(definition.encode(value)), value: toJson(value) })),
  };
}

function describes({ name, fields }: Definition, record: StoredRecord): boolean {
  const isKept = ([key, tag]: [string, number]) => fields.some((field) => field.key === key && field.tag === tag);
  return name === record.name && Object.entries(record.tags).every(isKept);
}

function decode(record: StoredRecord, definitions: readonly Definition[]): StoredRecord | string {
  const definition = definitions.find((each) => describes(each, record));
  if (definition === undefined) return 'No record has this name and these tags.';
  const examples = record.examples.map(({ bytes }) => ({
    bytes,
    value: toJson(definition.decode(Buffer.from(bytes, 'hex'))),
  }));
  return { ...record, examples };
}

/** Decodes the stored examples again, and makes examples of the records that have none. It uses a new process. */
export function examineRecords(stored: readonly StoredRecord[]): { decoded: unknown[]; missing: StoredRecord[] } {
  const options = { input: JSON.stringify(stored), encoding: 'utf8', maxBuffer: 2 ** 28 } as const;
  return JSON.parse(execFileSync(process.execPath, [import.meta.filename], options));
}

if (import.meta.main) {
  const stored = (await json(process.stdin)) as StoredRecord[];
  const definitions = await loadDefinitions();
  const missing = definitions.filter((each) => !stored.some((record) => describes(each, record))).map(encode);
  process.stdout.write(JSON.stringify({ decoded: stored.map((record) => decode(record, definitions)), missing }));
}
