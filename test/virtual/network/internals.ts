/** The undocumented parts of Node.js on which the simulated network relies. */
import { Socket } from 'node:net';
import { present } from '../../../src/base/assert.ts';

/** Finds a private symbol of Node.js on an object that uses it as a key. */
export function symbolOf(object: object, description: string): symbol {
  const found = Object.getOwnPropertySymbols(object).find((symbol) => symbol.description === description);
  return present(found, `the symbol ${description}, which this version of Node.js seems to lack`);
}

const sampleHandle = {};
const sample = new Socket({ handle: sampleHandle, manualStart: true } as object);

export const symbols = {
  /** A handle's socket. */
  owner: symbolOf(sampleHandle, 'owner_symbol'),
  /** The parts of a socket's option `onread`. */
  buffer: symbolOf(sample, 'kBuffer'),
  nextBuffer: symbolOf(sample, 'kBufferGen'),
  onRead: symbolOf(sample, 'kBufferCb'),
};

export type InnerSocket = Socket & {
  connecting: boolean;
  timeout: number;
  _handle: unknown;
  _writeGeneric(isList: boolean, data: unknown, encoding: BufferEncoding, done: (error?: Error) => void): void;
};

export function systemError(syscall: string, code: string, place?: string): Error {
  const message = place === undefined ? `${syscall} ${code}` : `${syscall} ${code} ${place}`;
  return Object.assign(new Error(message), { code, syscall });
}
