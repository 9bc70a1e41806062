/**
 * Reads as much of an object as its preview needs. The content is untrusted, so every read has a limit, and the result
 * is only ever shown as text or in an `<img>`.
 */
import { KiB, MiB } from '../../../../src/base/units.ts';
import type { ParquetPreview } from './parquet.ts';
import { readSafetensors, type SafetensorsPreview } from './safetensors.ts';
import type { Source } from './source.ts';

export type Content =
  | { readonly kind: 'none'; readonly reason: string }
  | { readonly kind: 'text'; readonly text: string; readonly isCut: boolean }
  | { readonly kind: 'image'; readonly url: string }
  | ({ readonly kind: 'safetensors' } & SafetensorsPreview)
  | ({ readonly kind: 'parquet' } & ParquetPreview);

export const maxTextBytes = 64 * KiB;
const maxImageBytes = 16 * MiB;

const imageTypes = new Map([
  ...['png', 'jpeg', 'gif', 'webp', 'avif', 'bmp'].map((name) => [name, `image/${name}`] as const),
  ['jpg', 'image/jpeg'],
  ['svg', 'image/svg+xml'],
]);

export async function readContent(source: Source, key: string, contentType = ''): Promise<Content> {
  const extension = key.split('.').at(-1)?.toLowerCase() ?? '';
  if (source.bytes === 0) return { kind: 'none', reason: 'The object is empty.' };
  if (extension === 'safetensors') return { kind: 'safetensors', ...(await readSafetensors(source)) };
  if (extension === 'parquet')
    return { kind: 'parquet', ...(await (await import('./parquet.ts')).readParquet(source)) };
  const imageType = imageTypes.get(extension) ?? imageTypes.values().find((type) => type === contentType);
  return imageType === undefined ? readText(source) : readImage(source, imageType);
}

/** A `blob:` URL would have the console's origin if somebody opened the image in a tab. A `data:` URL has none. */
async function readImage(source: Source, type: string): Promise<Content> {
  if (source.bytes > maxImageBytes)
    return { kind: 'none', reason: 'The image is too large to show. Download it instead.' };
  const blob = new Blob([await source.read(0, source.bytes)], { type });
  const reader = new FileReader();
  await new Promise((resolve) => {
    reader.onloadend = resolve;
    reader.readAsDataURL(blob);
  });
  return { kind: 'image', url: reader.result as string };
}

async function readText(source: Source): Promise<Content> {
  const isCut = source.bytes > maxTextBytes;
  const start = await source.read(0, Math.min(source.bytes, maxTextBytes));
  const text = new TextDecoder().decode(start, { stream: isCut });
  const isBinary = text.includes('\0') || text.split('\ufffd').length - 1 > text.length / 20;
  return isBinary
    ? { kind: 'none', reason: 'The console can show text, images, safetensors and Parquet. Download other objects.' }
    : { kind: 'text', text, isCut };
}
