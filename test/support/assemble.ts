import { readFile } from 'node:fs/promises';
import wabt from 'wabt';

/** Assembles the text of a WebAssembly kernel, and returns its bytes in base64. */
export async function assemble(file: URL): Promise<string> {
  const module = (await wabt()).parseWat(file.pathname, await readFile(file, 'utf8'), { relaxed_simd: true });
  return Buffer.from(module.toBinary({}).buffer).toString('base64');
}
