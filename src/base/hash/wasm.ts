/**
 * Loads our own small WebAssembly kernels. Each has its text in a .wat or .wat.ts file, and its assembled bytes in a
 * file beside it, so that no assembler is needed at run time. A test compares the two, and prints the right bytes.
 */

/** The types of Node do not include WebAssembly. */
declare const WebAssembly: {
  readonly validate: (bytes: Uint8Array) => boolean;
  readonly Module: new (bytes: Uint8Array) => object;
  readonly Instance: new (
    module: object,
  ) => { readonly exports: { readonly memory: { readonly buffer: ArrayBuffer } } };
};

/** A kernel works only in its own memory. The arguments of `run` are addresses in that memory, and counts. */
export type WasmKernel<Arguments extends number[]> = {
  readonly memory: Buffer;
  readonly run: (...numbers: Arguments) => void;
};

/** Returns undefined if the CPU lacks the SIMD instructions, as the default CPU of QEMU does. */
export function loadWasmKernel<Arguments extends number[]>(base64: string): WasmKernel<Arguments> | undefined {
  const bytes = Buffer.from(base64, 'base64');
  if (!WebAssembly.validate(bytes)) return undefined;
  const { exports } = new WebAssembly.Instance(new WebAssembly.Module(bytes));
  return { ...exports, memory: Buffer.from(exports.memory.buffer) } as WasmKernel<Arguments>;
}
