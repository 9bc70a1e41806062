/** The errors of system calls, worded as Node words them on Linux. */

const descriptions = {
  EBADF: 'bad file descriptor',
  EBUSY: 'resource busy or locked',
  EEXIST: 'file already exists',
  EINVAL: 'invalid argument',
  EIO: 'i/o error',
  EISDIR: 'illegal operation on a directory',
  ENAMETOOLONG: 'name too long',
  ENOENT: 'no such file or directory',
  ENOSPC: 'no space left on device',
  ENOTDIR: 'not a directory',
  ENOTEMPTY: 'directory not empty',
  EXDEV: 'cross-device link not permitted',
} as const;

export class SystemError extends Error {
  readonly code: keyof typeof descriptions;
  syscall: string | undefined;
  path: string | undefined;

  constructor(code: keyof typeof descriptions) {
    super(`${code}: ${descriptions[code]}`);
    this.code = code;
  }

  /** Adds the call that has failed, unless an inner call has already done so. */
  addCall(syscall: string, path: string | undefined): void {
    if (this.syscall !== undefined) return;
    this.syscall = syscall;
    this.path = path;
    this.message += path === undefined ? `, ${syscall}` : `, ${syscall} '${path}'`;
  }
}
