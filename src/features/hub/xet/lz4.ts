/**
 * Decompresses LZ4 frames (github.com/lz4/lz4/tree/dev/doc). The decoder is our own, because the libraries on npm are
 * either unmaintained or cannot limit the size of a frame's content. It skips checksums, since every file is verified
 * against its SHA-256.
 */
import { hubError } from '../errors.ts';

const frameMagic = 0x184d2204;
const flag = { blockChecksum: 0x10, contentSize: 0x08, contentChecksum: 0x04 };
/** A loop copies fewer bytes than this faster than a call does. */
const shortBytes = 48;

/** Fills `output`. Throws `BadRequest` unless `frame` is one frame whose content has exactly that size. */
export function decompressFrame(frame: Buffer, output: Buffer): void {
  const flags = frame[4] ?? 0;
  // The mask selects the version, a reserved bit and the flag for a dictionary.
  if (frame.byteLength < 7 || frame.readUInt32LE(0) !== frameMagic || (flags & 0xc3) !== 0x40) throw malformed();
  let at = flags & flag.contentSize ? 15 : 7;
  let filled = 0;
  for (;;) {
    if (at + 4 > frame.byteLength) throw malformed();
    const word = frame.readUInt32LE(at);
    at += 4;
    if (word === 0) break;
    const bytes = word & 0x7fffffff;
    if (at + bytes > frame.byteLength) throw malformed();
    const block = frame.subarray(at, at + bytes);
    if (word === bytes) filled = decompressBlock(block, output, filled);
    else if (filled + bytes <= output.byteLength) filled += block.copy(output, filled);
    else throw malformed();
    at += bytes + (flags & flag.blockChecksum ? 4 : 0);
  }
  if (flags & flag.contentChecksum) at += 4;
  if (at !== frame.byteLength || filled !== output.byteLength) throw malformed();
}

/** Appends the content of the block after the first `from` bytes of `output`, and returns where it ends. */
function decompressBlock(block: Buffer, output: Buffer, from: number): number {
  const [blockEnd, outputEnd] = [block.length, output.length];
  let [at, to] = [0, from];
  while (at < blockEnd) {
    const token = block[at++] as number;
    let literals = token >> 4;
    for (let more = literals === 15 ? 255 : 0; more === 255; literals += more) more = block[at++] ?? 0;
    if (at + literals > blockEnd || to + literals > outputEnd) throw malformed();
    if (literals < shortBytes) for (let n = 0; n < literals; n++) output[to + n] = block[at + n] as number;
    else block.copy(output, to, at, at + literals);
    at += literals;
    to += literals;
    if (at === blockEnd) break;
    const distance = (block[at] as number) | ((block[at + 1] ?? 0) << 8);
    at += 2;
    let matched = (token & 15) + 4;
    for (let more = matched === 19 ? 255 : 0; more === 255; matched += more) more = block[at++] ?? 0;
    if (at > blockEnd || distance === 0 || distance > to || to + matched > outputEnd) throw malformed();
    // A match may overlap its source, and then repeats it.
    if (matched < shortBytes) for (let n = to; n < to + matched; n++) output[n] = output[n - distance] as number;
    else output.fill(output.subarray(to - distance, to), to, to + matched);
    to += matched;
  }
  return to;
}

function malformed(): Error {
  return hubError('BadRequest', 'A chunk of a xorb is not an LZ4 frame of the declared size');
}
