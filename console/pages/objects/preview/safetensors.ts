/** Reads the header of a safetensors file: its length in 8 bytes, then JSON (github.com/huggingface/safetensors). */
import { MiB } from '../../../../src/base/units.ts';
import { cellText, type Source, unreadable } from './source.ts';

export type Tensor = {
  readonly name: string;
  readonly type: string;
  readonly shape: readonly number[];
  readonly parameters: number;
};

export type SafetensorsPreview = {
  readonly tensors: readonly Tensor[];
  readonly metadata: readonly (readonly [string, string])[];
};

const maxHeaderBytes = 16 * MiB;
const maxMetadataEntries = 50;

export async function readSafetensors({ bytes, read }: Source): Promise<SafetensorsPreview> {
  const invalid = unreadable('This is not a valid safetensors file');
  if (bytes < 10) throw invalid;
  const headerBytes = Number(new DataView(await read(0, 8)).getBigUint64(0, true));
  if (headerBytes > bytes - 8) throw invalid;
  if (headerBytes > maxHeaderBytes) throw unreadable('The header of this file is too large to show');
  const text = new TextDecoder().decode(await read(8, 8 + headerBytes));
  try {
    const { __metadata__: metadata, ...tensors } = JSON.parse(text) as Record<string, Record<string, unknown>>;
    return {
      tensors: Object.entries(tensors)
        .map(([name, { dtype, shape }]) => {
          if (!Array.isArray(shape) || !shape.every(Number.isSafeInteger)) throw invalid;
          return { name, type: cellText(dtype), shape, parameters: shape.reduce((product, size) => product * size, 1) };
        })
        .toSorted((a, b) => byName.compare(a.name, b.name)),
      metadata: Object.entries(metadata ?? {})
        .slice(0, maxMetadataEntries)
        .map(([name, value]) => [cellText(name), cellText(value)]),
    };
  } catch {
    throw invalid;
  }
}

/** Sorts `layers.2` before `layers.10`. */
const byName = new Intl.Collator('en', { numeric: true });
