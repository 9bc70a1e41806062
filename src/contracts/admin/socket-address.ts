/**
 * Makes the path of a Unix socket short enough.
 *
 * The path of a Unix socket is limited to about a hundred bytes. A longer path is replaced by a relative path or, on
 * Linux, by a path through an open file descriptor of its directory.
 */
import { closeSync, constants, openSync } from 'node:fs';
import { basename, dirname, relative } from 'node:path';
import { CopysetError } from '../../base/errors.ts';

/** `sun_path` has 104 bytes on macOS and 108 on Linux, including the terminating zero. */
const maxPathBytes = 100;

/** A short path to a socket. It is valid until `release` is called. */
export type SocketAddress = { readonly path: string; release(): void };

export function socketAddress(path: string): SocketAddress {
  const short = [path, relative('', path)].find((each) => Buffer.byteLength(each) <= maxPathBytes);
  if (short !== undefined) return { path: short, release: () => undefined };
  if (process.platform !== 'linux') {
    throw new CopysetError('request.invalid', `the path of the socket is longer than ${maxPathBytes} bytes: ${path}`);
  }
  const directory = openSync(dirname(path), constants.O_RDONLY | constants.O_DIRECTORY);
  return { path: `/proc/self/fd/${directory}/${basename(path)}`, release: () => closeSync(directory) };
}
