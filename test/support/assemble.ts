import { readFile } from 'node:fs/promises';
import wabt from 'wabt';

/** Assembles the text of a WebAssembly kernel, or the file that has it, and returns its bytes in base64. */
export async function assemble(source: URL | string): Promise<string> {
  const text = source instanceof URL ? await readFile(source, 'utf8') : source;
  const module = (await wabt()).parseWat('kernel.wat', text, { relaxed_simd: true });
  return Buffer.from(module.toBinary({}).buffer).toString('base64');
}
