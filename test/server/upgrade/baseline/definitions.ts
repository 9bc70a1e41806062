/** Collects the definitions of all records, many of which are private. The real functions still do all the work. */
import { globSync, readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { checksumKinds, checksumTypes } from '../../../../src/contracts/s3/checksum.ts';
import type { FieldCodec } from '../../../../src/store/catalog/codec.ts';
import * as codecs from '../../../../src/store/catalog/codec.ts';
import { root } from '../../../../tools/process.ts';

type Field = {
  readonly key: string;
  readonly tag: number;
  readonly optional: boolean;
  readonly codec: FieldCodec<unknown>;
};
export type Definition = codecs.RecordCodec<Record<string, unknown>> & {
  readonly name: string;
  readonly fields: readonly Field[];
};
type CodecShape = {
  readonly words?: readonly string[];
  readonly item?: FieldCodec<unknown>;
  readonly record?: Definition;
};

/** This map holds the parts of each composed codec. */
export const partsOf = new WeakMap<object, CodecShape | undefined>();
const definitions: Definition[] = [];

function noted<Codec extends object>(codec: Codec, parts: CodecShape | undefined): Codec {
  partsOf.set(codec, parts);
  return codec;
}

/** @public The module that `loadDefinitions` generates imports this. */
export const observed = {
  enumField: (words: readonly string[]) => noted(codecs.enumField(words), { words }),
  listField: (item: FieldCodec<unknown>) => noted(codecs.listField(item), { item }),
  cachedField: (field: FieldCodec<unknown>, size: number) => noted(codecs.cachedField(field, size), partsOf.get(field)),
  recordField: (codec: Definition) => noted(codecs.recordField(codec), partsOf.get(codec)),
  decodeOnce: (codec: Definition) => noted(codecs.decodeOnce(codec), partsOf.get(codec)),
  defineRecord: (name: string, version: number, table: Record<string, Omit<Field, 'key'>>) => {
    const codec = codecs.defineRecord(name, version, table);
    const record = { ...codec, name, fields: Object.entries(table).map(([key, field]) => ({ key, ...field })) };
    definitions.push(record);
    return noted(codec, { record });
  },
};

/** The process must not have loaded any record before. */
export async function loadDefinitions(): Promise<Definition[]> {
  noted(codecs.checksumKindField, { words: checksumKinds });
  noted(codecs.checksumTypeField, { words: checksumTypes });
  registerHooks({
    resolve: (specifier, context, next) => {
      const found = next(specifier, context);
      if (!specifier.startsWith('.') || !/\/catalog\/codec\.ts$/.test(found.url)) return found;
      const source = `export * from "${found.url}";
        import { observed } from "${import.meta.url}";
        export const { ${Object.keys(observed).join()} } = observed;`;
      return { url: `data:text/javascript,${encodeURIComponent(source)}` };
    },
  });
  for (const path of globSync(`${root}src/**/*.ts`).sort()) {
    if (/\.(test|conformance)\.ts$/.test(path)) continue;
    if (/from '.*\/codec\.ts'/.test(readFileSync(path, 'utf8'))) await import(path);
  }
  return definitions;
}
