/**
 * Multiplies fragments by a matrix, with the SIMD instructions of WebAssembly. We keep our own kernel, because no
 * maintained library for this installs without a compiler.
 */
import { assert } from '../../../base/assert.ts';
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import type { Computation } from '../../../base/async/computation.ts';
import { copyInto, hex, slicePieces, utf8 } from '../../../base/bytes.ts';
import { afterIteration } from '../../../base/clock.ts';
import { memoize } from '../../../base/collections/memoize.ts';
import { loadWasmKernel, type WasmKernel } from '../../../base/hash/wasm.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { type Row, rowsFor, times } from './matrix.ts';

/** The assembled kernel.wat. */
export const kernelBase64 = [
  'AGFzbQEAAAABCAFgBH9/f38AAwIBAAUDAQAJBxACBm1lbW9yeQIAA3J1bgAACscCAcQCAgR/C3tB8A/9AAQAIQggAkGAAWwhBwNA',
  '/QwAAAAAAAAAAAAAAAAAAAAAIhIiDiIRIQ0gBCEFIAAhBgNAIAX9AASAkgghCyALQQT9jQEgCP1OIQwgCyAI/U4hCyAF/QAEkJII',
  'IQ8gD0EE/Y0BIAj9TiEQIA8gCP1OIQ8gBv0ABAAhCSAG/QAEECEKIA0gCSAL/YACIAogDP2AAv1R/VEhDSARIAkgD/2AAiAKIBD9',
  'gAL9Uf1RIREgBv0ABCAhCSAG/QAEMCEKIA4gCSAL/YACIAogDP2AAv1R/VEhDiASIAkgD/2AAiAKIBD9gAL9Uf1RIRIgBUHAgAJq',
  'IQUgBkGAAWohBiAGIAdJDQALIAEgDf0LBAAgASAR/QsEECABIA79CwTAgAIgASAS/QsE0IACIAFBIGohASAEQSBqIgQgA0kNAAsL',
].join('');

/** The inputs are processed in tiles of this size, which stay in the CPU's cache. */
export const tileBytes = 32 * KiB;

// kernel.wat describes this layout of its memory.
const maxOutputs = 4;
const maxInputs = 12;
const tableAt = (input: number, output: number) => (input * maxOutputs + output) * 32;
const maskAt = 2032;
/** The gaps keep equal offsets of different tiles from competing for the same lines of the cache. */
const strideBytes = tileBytes + 64;
const outputAt = (output: number) => 2048 + output * strideBytes;
const inputAt = (input: number) => outputAt(maxOutputs + input);

/** Other requests may run after this much input. */
export const bytesPerSlice = 8 * MiB;
const bytesPerYield = MiB;
const yieldsPerSlice = 24;

type Kernel = WasmKernel<[tables: number, output: number, inputs: number, bytes: number]>;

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
export async function runInSlices<T>(computation: Computation<T>, options: CallOptions): Promise<T> {
  for (let yields = 1; ; yields++) {
    const next = computation.next();
    if (next.done === true) return next.value;
    if (yields % yieldsPerSlice === 0) await letOthersRun(options);
  }
}

export async function letOthersRun({ signal }: CallOptions): Promise<void> {
  await new Promise<void>(afterIteration);
  throwIfAborted(signal);
}

function combineTile({ memory, run }: Kernel, { rows, inputs, bytes, onTile }: Combination, from: number): void {
  const length = Math.min(tileBytes, bytes - from);
  const tables = tablesOf(rows);
  let count = 0;
  for (const [input, all] of inputs.entries()) {
    const pieces = slicePieces(all, from, from + length);
    // Most fragments of a small block are empty. They add nothing, but the kernel needs at least one input.
    if (pieces.length === 0 && count > 0) continue;
    const end = inputAt(count) + length;
    let at = inputAt(count);
    for (const piece of pieces) {
      copyInto(memory, piece, at);
      at += piece.byteLength;
    }
    if (at < end) memory.fill(0, at, end);
    memory.set(tables[input] as Uint8Array, tableAt(count, 0));
    count += 1;
  }
  // With an odd number of outputs, the last call computes an extra output, which is ignored.
  for (let output = 0; output < rows.length; output += 2) run(tableAt(0, output), outputAt(output), count, length);
  for (const output of rows.keys()) onTile(output, from, memory.subarray(outputAt(output), outputAt(output) + length));
}

const lowHalves = Array.from({ length: 16 }, (_, half) => half);
const halves = [...lowHalves, ...lowHalves.map((half) => half << 4)];

/** Returns the tables of each input. */
const tablesOf = memoize((rows: readonly Row[]): Uint8Array[] => {
  const [first = []] = rows;
  assert(rows.length <= maxOutputs && first.length <= maxInputs, 'the kernel is large enough for every code');
  return first.map((_, input) =>
    Uint8Array.from(rows.flatMap((row) => halves.map((half) => times(row[input] as number, half)))),
  );
});

/** Does the same as kernel.wat, but byte by byte. */
function plainKernel(): Kernel {
  const memory = Buffer.alloc(inputAt(maxInputs));
  const byteAt = (at: number) => memory[at] as number;
  const addMultiple = (table: number, from: number, to: number, bytes: number) => {
    for (let offset = 0; offset < bytes; offset++) {
      const byte = byteAt(from + offset);
      memory[to + offset] = byteAt(to + offset) ^ byteAt(table + (byte & 15)) ^ byteAt(table + 16 + (byte >> 4));
    }
  };
  const run: Kernel['run'] = (tables, first, inputs, bytes) => {
    for (const [output, to] of [first, first + strideBytes].entries()) {
      memory.fill(0, to, to + bytes);
      for (let input = 0; input < inputs; input++)
        addMultiple(tables + tableAt(input, output), inputAt(input), to, bytes);
    }
  };
  return { memory, run };
}

function loadKernel(): Kernel {
  const kernel = loadWasmKernel(kernelBase64) ?? plainKernel();
  kernel.memory.fill(15, maskAt, maskAt + 16);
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
