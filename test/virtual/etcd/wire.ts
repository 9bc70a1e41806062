/**
 * The messages between the model and its clients. Bytes are kept as strings with one character for each byte, which
 * sort as bytes do. Answers with records are encoded here, because the generated encoder cannot reuse an encoded
 * record.
 */

/** The status codes of gRPC. */
export const status = {
  CANCELLED: 1,
  UNKNOWN: 2,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  OUT_OF_RANGE: 11,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  DATA_LOSS: 15,
  UNAUTHENTICATED: 16,
} as const;

export class GrpcError extends Error {
  readonly code: number;
  readonly details: string;

  constructor(name: keyof typeof status, details: string) {
    super(`${status[name]} ${name}: ${details}`);
    this.code = status[name];
    this.details = details;
  }
}

export function notModelled(what: string): Error {
  return new Error(`The model of etcd does not support ${what}. Add it in test/virtual/etcd.`);
}

export function textOf({ buffer, byteOffset, byteLength }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, byteLength).toString('latin1');
}

/** Encodes a field of Protocol Buffers that has bytes or a nested message. */
export function bytesField(field: number, bytes: string): string {
  return varint(8 * field + 2) + varint(bytes.length) + bytes;
}

export function numberField(field: number, value: number | boolean): string {
  return value ? varint(8 * field) + varint(Number(value)) : '';
}

function varint(value: number): string {
  if (value < 128) return String.fromCharCode(value);
  return String.fromCharCode(128 + (value % 128)) + varint(Math.floor(value / 128));
}
