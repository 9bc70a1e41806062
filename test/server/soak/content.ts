/**
 * Content that says whose it is. Every eight bytes have the id of their object and their own position, so a wrong byte
 * shows where it came from, and a place on a disk shows what it holds.
 */
const wordBytes = 8;
const idsPerTenant = 2 ** 24;

/** Tenants count from 1, so no id looks like a position. */
export function contentId(tenant: number, serial: number): number {
  return tenant * idsPerTenant + serial;
}

export function contentOf(id: number, from: number, to: number): Buffer {
  const first = Math.floor(from / wordBytes);
  const numbers = new Uint32Array(2 * (Math.ceil(to / wordBytes) - first));
  for (let at = 0; at < numbers.length; at += 2) {
    numbers[at] = id;
    numbers[at + 1] = first + at / 2;
  }
  return Buffer.from(numbers.buffer, from % wordBytes, to - from);
}

/** Returns the object and the offset with which these bytes begin, if they are content. It needs 24 of them. */
export function identify(bytes: Buffer): { readonly id: number; readonly from: number } | undefined {
  for (let at = 0; at < wordBytes && at + 2 * wordBytes <= bytes.byteLength; at++) {
    const [id, position] = [bytes.readUInt32LE(at), bytes.readUInt32LE(at + 4)];
    const isContinued = bytes.readUInt32LE(at + 8) === id && bytes.readUInt32LE(at + 12) === position + 1;
    if (isContinued) return { id, from: position * wordBytes - at };
  }
  return undefined;
}

/** Returns undefined if the bytes are those of the object at this offset. */
export function describeWrongBytes(id: number, from: number, bytes: Buffer): string | undefined {
  const expected = contentOf(id, from, from + bytes.byteLength);
  if (expected.equals(bytes)) return undefined;
  const at = bytes.findIndex((byte, index) => byte !== expected[index]);
  const wrong = bytes.subarray(at, at + 24);
  const found = identify(wrong);
  const source = found ? `offset ${found.from} of ${nameOf(found.id)}` : wrong.toString('hex');
  return `offset ${from + at} of ${nameOf(id)} has the bytes of ${source}`;
}

export function nameOf(id: number): string {
  return `tenant${Math.floor(id / idsPerTenant)}/${id % idsPerTenant}`;
}
