/**
 * Multiplies fragments by a matrix, with the SIMD instructions of WebAssembly. We keep our own kernel, because no
 * maintained library for this installs without a compiler.
 */
import { assert } from '../../../base/assert.ts';
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { copyInto, hex, slicePieces, utf8 } from '../../../base/bytes.ts';
import { afterTurn } from '../../../base/clock.ts';
import type { Computation } from '../../../base/computation.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { type Row, rowsFor, times } from './matrix.ts';

/** The assembled kernel.wat. If they differ, codec.test.ts prints the right value. */
export const kernelBase64 = [
  'AGFzbQEAAAABCAFgBH9/f38AAwIBAAUDAQAIBxgCBm1lbW9yeQIAC2FkZE11bHRpcGxlAAAKYwFhAQR7IAD9AAQAIQQgAP0ABBAh',
  'BUEP/Q8hBgNAIAH9AAQAIQcgAiAC/QAEACAEIAcgBv1O/Q4gBSAHQQT9jQEgBv1O/Q79Uf1R/QsEACACQRBqIQIgAUEQaiIBIANJ',
  'DQALCw==',
].join('');

/** The inputs are processed in tiles of this size, which stay in the CPU's cache. */
export const tileBytes = 16 * KiB;
const stepBytes = 16;
const tableBytes = 32;
/** The kernel's memory has a table for each constant, then one tile of input, and then a tile for each output. */
const inputAt = 256 * tableBytes;
/** The gaps keep equal offsets of different tiles from competing for the same lines of the cache. */
const outputAt = (output: number) => inputAt + (output + 1) * (tileBytes + 64);
/** Other requests get their turn after this much input. */
export const bytesPerTurn = 8 * MiB;
const bytesPerYield = MiB;
const yieldsPerTurn = 24;

type Kernel = {
  readonly memory: Buffer;
  readonly addMultiple: (table: number, from: number, to: number, end: number) => void;
};

/** The types of Node do not include WebAssembly. */
declare const WebAssembly: {
  readonly validate: (bytes: Uint8Array) => boolean;
  readonly Module: new (bytes: Uint8Array) => object;
  readonly Instance: new (
    module: object,
  ) => {
    readonly exports: Pick<Kernel, 'addMultiple'> & { readonly memory: { readonly buffer: ArrayBuffer } };
  };
};

export type Combination = {
  /** One row for each output. */
  readonly rows: readonly Row[];
  /** The pieces of each input. If an input is shorter than `bytes`, the missing bytes count as zeros. */
  readonly inputs: readonly (readonly Uint8Array[])[];
  /** The length of each output. */
  readonly bytes: number;
  /** Receives the bytes of an output that begin at `from`. They are valid only during the call. */
  readonly onTile: (output: number, from: number, tile: Uint8Array) => void;
};

/** The kernel is loaded on first use, so that a store without coded buckets does not depend on it. */
const loaded: { kernel?: Kernel } = {};

/** Fills `outputs` from the same range of k `known` fragments. The keys of both maps are the fragments' indexes. */
export function computeFragments(
  known: ReadonlyMap<number, readonly Uint8Array[]>,
  outputs: ReadonlyMap<number, Uint8Array>,
): Computation<void> {
  const buffers = [...outputs.values()];
  const onTile = (output: number, from: number, tile: Uint8Array) => {
    const into = (buffers[output] as Uint8Array).subarray(from);
    copyInto(into, tile.subarray(0, into.byteLength));
  };
  const rows = rowsFor([...known.keys()], [...outputs.keys()]);
  const bytes = Math.max(0, ...buffers.map(({ byteLength }) => byteLength));
  return combine({ rows, inputs: [...known.values()], bytes, onTile });
}

/** Computes the outputs, tile by tile. */
export function* combine(combination: Combination): Computation<void> {
  loaded.kernel ??= loadKernel();
  const tilesPerYield = Math.ceil(bytesPerYield / combination.inputs.length / tileBytes);
  for (let tile = 0; tile * tileBytes < combination.bytes; tile++) {
    if (tile > 0 && tile % tilesPerYield === 0) yield;
    combineTile(loaded.kernel, combination, tile * tileBytes);
  }
}

/**
 * Runs a computation, and lets other work run every few milliseconds. Unlike `Steps`, it never waits in the queue of a
 * team, because its callers hold memory that all teams share.
 */
export async function inTurns<T>(computation: Computation<T>, options: CallOptions): Promise<T> {
  for (let yields = 1; ; yields++) {
    const next = computation.next();
    if (next.done === true) return next.value;
    if (yields % yieldsPerTurn === 0) await letOthersRun(options);
  }
}

export async function letOthersRun({ signal }: CallOptions): Promise<void> {
  await new Promise<void>(afterTurn);
  throwIfAborted(signal);
}

function combineTile({ memory, addMultiple }: Kernel, { rows, inputs, bytes, onTile }: Combination, from: number) {
  const length = Math.min(tileBytes, bytes - from);
  const tiles = rows.map((_, output) => memory.subarray(outputAt(output), outputAt(output) + length).fill(0));
  for (const [input, pieces] of inputs.entries()) {
    let end = inputAt;
    for (const piece of slicePieces(pieces, from, from + length)) {
      copyInto(memory, piece, end);
      end += piece.byteLength;
    }
    if (end === inputAt) continue;
    // The last step reads beyond a short input, where the bytes of the previous input still lie.
    if (end % stepBytes !== 0) memory.fill(0, end, end + stepBytes);
    for (const [output, row] of rows.entries())
      addMultiple((row[input] as number) * tableBytes, inputAt, outputAt(output), end);
  }
  for (const [output, tile] of tiles.entries()) onTile(output, from, tile);
}

/** Returns undefined if the CPU lacks the instructions, as the default CPU of QEMU does. */
function simdKernel(): Kernel | undefined {
  const bytes = Buffer.from(kernelBase64, 'base64');
  if (!WebAssembly.validate(bytes)) return undefined;
  const { exports } = new WebAssembly.Instance(new WebAssembly.Module(bytes));
  return { memory: Buffer.from(exports.memory.buffer), addMultiple: exports.addMultiple };
}

/** Does the same as kernel.wat, with as much memory, but byte by byte. */
function plainKernel(): Kernel {
  const memory = Buffer.alloc(512 * KiB);
  const byteAt = (at: number) => memory[at] as number;
  const addMultiple: Kernel['addMultiple'] = (table, from, to, end) => {
    for (let offset = 0; offset < end - from; offset++) {
      const byte = byteAt(from + offset);
      memory[to + offset] = byteAt(to + offset) ^ byteAt(table + (byte & 15)) ^ byteAt(table + 16 + (byte >> 4));
    }
  };
  return { memory, addMultiple };
}

function loadKernel(): Kernel {
  const kernel = simdKernel() ?? plainKernel();
  const { memory } = kernel;
  for (let constant = 0; constant < 256; constant++) {
    for (let half = 0; half < 16; half++) {
      memory[constant * tableBytes + half] = times(constant, half);
      memory[constant * tableBytes + 16 + half] = times(constant, half << 4);
    }
  }
  checkKernel(kernel);
  return kernel;
}

/** Compares the kernel with parity that ISA-L has computed, in case this CPU or this version of Node gets it wrong. */
function checkKernel(kernel: Kernel): void {
  const inputs = ['Größe und Prüfung', 'The quick brown fox', 'jumps over the lazy', 'dog'].map((text) => [utf8(text)]);
  const parity = ['d08305197a5ddff58bdb5a041b164d64e352e3d0', 'bfe4a46fa75c70238c3e050904d974694c5a42b9'];
  const onTile: Combination['onTile'] = (output, _, tile) =>
    assert(hex(tile) === parity[output], 'this machine computes the parity of a known block correctly');
  combineTile(kernel, { rows: rowsFor([0, 1, 2, 3], [4, 5]), inputs, bytes: 20, onTile }, 0);
}
