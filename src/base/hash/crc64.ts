/**
 * CRC64NVME. Fast implementations need a carry-less multiplication, which WebAssembly lacks, and we found no fast
 * native package. So we shorten long inputs without changing their CRC, and let hash-wasm do the rest.
 *
 * A CRC is the remainder of a division by its polynomial, so it stays the same if the input is first divided by a
 * multiple of that polynomial. A search has found this multiple with only eight terms, in which y is a shift by a byte:
 *
 *   y^3118 + y^2108 + y^1718 + y^1459 + y^1336 + y^776 + y^487 + 1
 *
 * Dividing by it takes seven XORs for 16 bytes. The idea is from Sam Russell, "Chorba: A novel CRC32 implementation".
 */
import { createCRC64, type IHasher } from 'hash-wasm';
import { alignUp, copyInto } from '../bytes.ts';
import { KiB } from '../units.ts';
import { loadWasmKernel, type WasmKernel } from './wasm.ts';

/** The assembled crc64.wat. */
export const crc64Base64 = [
  'AGFzbQEAAAABBwFgA39/fwADAgEABQMBAAUHEAIGbWVtb3J5AgADcnVuAAAKZAFiAANAIAEgAf0ABAAgAP0ABAD9USAA/QAE5wP9',
  'USAA/QAEiAb9USAA/QAEuAr9USAA/QAEswv9USAA/QAEtg39USAA/QAEvBD9Uf0LBAAgAEEQaiEAIAFBEGoiASACSQ0ACws=',
].join('');

type Division = WasmKernel<[earlier: number, at: number, end: number]>;

const reflectedPolynomial = '9a6c9329ac4bc9b5';
const degree = 3118;
const stepBytes = 16;
const minDividedBytes = 6 * KiB;
const maxDividedBytes = 256 * KiB;
/** The kernel's memory begins with the remainder. Then come at least `degree` zeros, and the quotient. */
const quotientAt = 8 * KiB;

/** All bodies share these, because creating them takes much longer than the CRC of a small body. */
const shared: { hasher?: Promise<IHasher>; division?: Division | undefined } = {};

export async function startCrc64(): Promise<{ update(bytes: Uint8Array): void; digest(): Uint8Array }> {
  if (shared.hasher === undefined) {
    shared.division = loadWasmKernel(crc64Base64);
    shared.hasher = createCRC64(reflectedPolynomial);
  }
  const hasher = await shared.hasher;
  const { division } = shared;
  let state = hasher.init().save();
  const update = (bytes: Uint8Array) => {
    hasher.load(state);
    let rest = bytes;
    for (; division !== undefined && rest.byteLength >= minDividedBytes; rest = rest.subarray(maxDividedBytes)) {
      const remainder = shorten(division, hasher.digest('binary'), rest.subarray(0, maxDividedBytes));
      hasher.init().update(remainder);
    }
    state = hasher.update(rest).save();
  };
  return { update, digest: () => hasher.load(state).digest('binary') };
}

/** Returns about 3 KiB that have the same CRC as the input so far, whose CRC is `previous`, followed by `bytes`. */
function shorten({ memory, run }: Division, previous: Uint8Array, bytes: Uint8Array): Uint8Array {
  const quotientBytes = alignUp(bytes.byteLength - degree - stepBytes, stepBytes);
  const quotientEnd = quotientAt + quotientBytes;
  copyInto(memory, bytes.subarray(0, quotientBytes), quotientAt);
  addStartValue(memory, quotientAt, previous);
  run(quotientAt - degree, quotientAt, quotientEnd);

  const remainder = memory.subarray(0, bytes.byteLength - quotientBytes);
  copyInto(remainder, bytes.subarray(quotientBytes));
  // The division reads beyond the quotient, where an earlier input still lies.
  memory.fill(0, quotientEnd, quotientEnd + degree);
  run(quotientEnd - degree, 0, remainder.byteLength);
  // The library adds this value too, so the two cancel each other.
  addStartValue(memory, 0, crcOfNothing);
  return remainder;
}

const crcOfNothing = new Uint8Array(8);

/** To continue from a CRC means to XOR its inverse, with the lowest byte first, into the next eight bytes. */
function addStartValue(memory: Buffer, at: number, crc: Uint8Array): void {
  for (let byte = 0; byte < 8; byte++) memory[at + byte] = (memory[at + byte] as number) ^ ~(crc[7 - byte] as number);
}
