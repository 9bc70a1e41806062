/**
 * Linux system calls that Node.js does not offer. They speed up downloads by sending file pages directly to a socket,
 * and by inspecting and reading the page cache. They are optional: without them, ordinary reads and writes are used. No
 * call blocks the event loop. File descriptors must stay open during a call.
 */
import { openSync } from 'node:fs';
import { createRequire } from 'node:module';
import { constants } from 'node:os';
import { lazy } from '../collections/memoize.ts';

export type Libc = {
  /** The size of a page of memory and of the page cache (getpagesize(2)). Kernels for arm64 use 4, 16 or 64 KiB. */
  readonly pageBytes: number;
  /**
   * Sends up to `bytes` bytes of a file to a non-blocking socket (sendfile(2)). Returns the bytes sent, or `-errno`.
   */
  sendfile(socket: number, file: FileSpan): number;
  /** Sends bytes together with the data that follows (send(2), MSG_MORE). Returns the bytes sent, or `-errno`. */
  sendMore(socket: number, bytes: Uint8Array): number;
  /** Corks or uncorks the socket. A corked socket sends only full TCP segments (tcp(7), TCP_CORK). */
  cork(socket: number, isOn: boolean): void;
  /**
   * Acknowledges received data at once, instead of up to 40 ms later (tcp(7), TCP_QUICKACK). The setting is not
   * permanent.
   */
  acknowledge(socket: number): void;
  /** Says for each socket whether its peer has stopped sending, even if data is unread (poll(2), POLLRDHUP). */
  hasHungUp(sockets: readonly number[]): boolean[];
  /** Whether the page cache holds the whole span (cachestat(2), Linux 6.5); false if unknown. */
  isResident(file: FileSpan): boolean;
  /**
   * Reads the span into the page cache without copying it, in a thread of the pool (sendfile(2) to /dev/null). Resolves
   * with false if that fails, or if `isResident` does not work on this kernel.
   */
  load(file: FileSpan): Promise<boolean>;
  /** Starts to read exactly this span into the page cache, from a thread of the pool (POSIX_FADV_WILLNEED). */
  request(file: FileSpan): Promise<void>;
  /**
   * Reads from the page cache only (preadv2(2), RWF_NOWAIT), up to the first missing page. `into` must not be shared
   * with other threads. Returns the bytes read, or `-errno`.
   */
  readNow(fd: number, position: number, into: Uint8Array): number;
  /**
   * Returns a marker that changes whenever any process writes to the file, or undefined on failure. The marker consists
   * of the ctime and size that the kernel has cached, so the device is not accessed (statx(2) with AT_STATX_DONT_SYNC).
   */
  changeOf(fd: number): string | undefined;
  /**
   * Returns `device:inode` for the file at this path, or undefined if the kernel cannot resolve the path from its
   * caches (openat2(2) with RESOLVE_CACHED, Linux 5.12) or the file is shorter than `minBytes`.
   */
  cachedIdentity(path: string, minBytes?: number): string | undefined;
  /** Whether no other descriptor on this machine has the file open; false if unknown (fcntl(2), F_SETLEASE). */
  isOnlyOpener(fd: number): boolean;
  /** Whether the kernel's clock follows a time server (adjtimex(2)). Undefined if unknown. */
  isClockSynchronized(): boolean | undefined;
  /** Returns a second descriptor that child processes do not inherit, or -1 (fcntl(2), F_DUPFD_CLOEXEC). */
  duplicate(fd: number): number;
  /** Returns the whole pages within `bytes` to the kernel. They then read as zeros (madvise(2), MADV_DONTNEED). */
  discard(bytes: Uint8Array): void;
  /** Tells the kernel whether to use huge pages for `bytes` (madvise(2), MADV_HUGEPAGE and MADV_NOHUGEPAGE). */
  allowHugePages(bytes: Uint8Array, isAllowed: boolean): void;
  /** Splits the huge pages that lie only partly within `bytes`, so that their parts can be freed (MADV_COLD). */
  splitHugePages(bytes: Uint8Array): void;
  /** The memory address of `bytes`. It never changes. */
  addressOf(bytes: Uint8Array): number;
};

/** A range of an open file. */
export type FileSpan = { readonly fd: number; readonly position: number; readonly bytes: number };

const { EAGAIN, ECONNRESET, ENOTSUP, EPIPE } = constants.errno;
/** `-errno` values of Linux that callers handle. */
export const linuxErrors = { again: -EAGAIN, brokenPipe: -EPIPE, unsupported: -ENOTSUP, connectionReset: -ECONNRESET };

/** The number of times to call cachestat. Under load, it sometimes misses cached pages (seen on Linux 6.18). */
const attempts = 3;
/** System call numbers. All numbers from 424 on are the same on every architecture. */
const [openat2Call, cachestatCall] = [437, 451];
/** The `struct open_how` for openat2: the flags O_PATH and O_CLOEXEC, no mode, and RESOLVE_CACHED. */
const openCachedPath = BigUint64Array.of(0x28_0000n, 0n, 0x20n);
const currentDirectory = -100;
const [ipprotoTcp, tcpCork, tcpQuickAck] = [6, 3, 12];
const rwfNowait = 8;
const pollRdHup = 0x2000;
const [willNeed, dontNeed, hugePages, noHugePages, cold] = [3, 4, 14, 15, 20];
const sendFlags = { dontWait: 0x40, noSignal: 0x4000, more: 0x8000 } as const;

/** The offsets of fields in `struct statx`. They are part of the kernel's stable ABI. */
const statxAt = { inode: 32, size: 40, changedSeconds: 96, changedNanoseconds: 104, major: 136, minor: 140 } as const;
const statxBytes = 256;
/** A buffer of this size can hold `struct timex`. With a zeroed buffer, adjtimex only reads the clock's state. */
const timexBytes = 256;
const clockIsUnsynchronized = 5;
const statxFlags = { emptyPath: 0x1000, dontSync: 0x4000 } as const;
const statxMask = { ctime: 0x80, inode: 0x100, size: 0x200 } as const;

/** `async` runs the function in Node's thread pool. Its last argument is a callback. */
type NativeFunction = ((...args: readonly unknown[]) => number) & { async(...args: readonly unknown[]): void };

export type Koffi = {
  load(path: null): { func(prototype: string): NativeFunction };
  errno(): number;
  address(bytes: Uint8Array): bigint;
};

/** Returns undefined on systems other than Linux, or if the optional package `koffi` is missing. */
export function loadLibc(platform: string = process.platform, koffi?: Koffi): Libc | undefined {
  if (platform !== 'linux') return undefined;
  try {
    return bind(koffi ?? (createRequire(import.meta.url)('koffi') as Koffi));
  } catch {
    return undefined; // an optional dependency
  }
}

function bind(koffi: Koffi): Libc {
  const lib = koffi.load(null);
  const pageBytes = lib.func('int getpagesize()')();
  const sendfile = lib.func('int64_t sendfile(int out, int in, void *offset, uint64_t bytes)');
  const send = lib.func('int64_t send(int socket, const void *bytes, uint64_t length, int flags)');
  const cachestat = lib.func('int64_t syscall(int64_t number, int64_t fd, void *range, void *stat, int64_t flags)');
  const preadv2 = optional(() =>
    lib.func('int64_t preadv2(int fd, const void *pieces, int count, int64_t offset, int flags)'),
  );
  const setsockopt = lib.func('int setsockopt(int socket, int level, int name, const void *value, uint32_t length)');
  const [off, on] = [Int32Array.of(0), Int32Array.of(1)];
  const adjtimex = lib.func('int adjtimex(void *timex)');
  const offset = new BigInt64Array(1);
  const range = new BigUint64Array(2);
  const piece = new BigUint64Array(2);
  const stat = new BigUint64Array(5);
  const orError = (result: number) => (result < 0 ? -koffi.errno() : result);
  return {
    pageBytes,
    sendfile(socket, { fd, position, bytes }) {
      offset[0] = BigInt(position);
      return orError(sendfile(socket, fd, offset, bytes));
    },
    sendMore: (socket, bytes) =>
      orError(send(socket, bytes, bytes.byteLength, sendFlags.dontWait | sendFlags.noSignal | sendFlags.more)),
    addressOf: (bytes) => Number(koffi.address(bytes)),
    cork: (socket, isOn) => void setsockopt(socket, ipprotoTcp, tcpCork, isOn ? on : off, on.byteLength),
    acknowledge: (socket) => void setsockopt(socket, ipprotoTcp, tcpQuickAck, on, on.byteLength),
    isResident({ fd, position, bytes }) {
      const first = Math.floor(position / pageBytes);
      const pages = Math.ceil((position + bytes) / pageBytes) - first;
      range[0] = BigInt(first * pageBytes);
      range[1] = BigInt(pages * pageBytes);
      for (let attempt = 0; attempt < attempts; attempt++) {
        if (cachestat(cachestatCall, fd, range, stat, 0) !== 0) return false;
        if (stat[0] === BigInt(pages)) return true;
      }
      return false;
    },
    readNow(fd, position, into) {
      if (preadv2 === undefined) return linuxErrors.unsupported;
      piece[0] = koffi.address(into);
      piece[1] = BigInt(into.byteLength);
      return orError(preadv2(fd, piece, 1, position, rwfNowait));
    },
    isClockSynchronized() {
      const state = adjtimex(Buffer.alloc(timexBytes));
      return state < 0 ? undefined : state !== clockIsUnsynchronized;
    },
    load: bindLoad(sendfile, (fd) => cachestat(cachestatCall, fd, BigUint64Array.of(0n, 1n), stat, 0) === 0),
    request: bindRequest(lib),
    ...bindAdvice(koffi, lib, pageBytes),
    duplicate: bindDuplicate(lib),
    hasHungUp: bindHasHungUp(lib),
    isOnlyOpener: bindIsOnlyOpener(lib),
    ...bindFileStatus(lib),
  };
}

type Advice = Pick<Libc, 'discard' | 'allowHugePages' | 'splitHugePages'>;

function bindAdvice(koffi: Koffi, lib: ReturnType<Koffi['load']>, pageBytes: number): Advice {
  const madvise = lib.func('int madvise(uint64_t address, uint64_t bytes, int advice)');
  const advise = (bytes: Uint8Array, advice: number) => {
    const address = Number(koffi.address(bytes));
    const from = Math.ceil(address / pageBytes) * pageBytes;
    const to = Math.floor((address + bytes.byteLength) / pageBytes) * pageBytes;
    if (from < to) madvise(from, to - from, advice);
  };
  return {
    discard: (bytes) => advise(bytes, dontNeed),
    allowHugePages: (bytes, isAllowed) => advise(bytes, isAllowed ? hugePages : noHugePages),
    splitHugePages: (bytes) => advise(bytes, cold),
  };
}

function bindDuplicate(lib: ReturnType<Koffi['load']>): Libc['duplicate'] {
  const fcntl = lib.func('int fcntl(int fd, int command, long argument)');
  const [duplicateWithCloseOnExec, firstAfterStandardStreams] = [1030, 3];
  return (fd) => fcntl(fd, duplicateWithCloseOnExec, firstAfterStandardStreams);
}

function bindHasHungUp(lib: ReturnType<Koffi['load']>): Libc['hasHungUp'] {
  const poll = lib.func('int poll(void *entries, unsigned long count, int timeout)');
  return (sockets) => {
    // A `struct pollfd` has a descriptor of 32 bits, and then the wanted and the found events with 16 bits each.
    const entries = new Int32Array(2 * sockets.length);
    const events = new Int16Array(entries.buffer);
    for (const [at, socket] of sockets.entries()) {
      entries[2 * at] = socket;
      events[4 * at + 2] = pollRdHup;
    }
    poll(entries, sockets.length, 0);
    return sockets.map((_, at) => events[4 * at + 3] !== 0);
  };
}

/** The kernel grants a write lease only to the sole opener of a file. */
function bindIsOnlyOpener(lib: ReturnType<Koffi['load']>): Libc['isOnlyOpener'] {
  const fcntl = lib.func('int fcntl(int fd, int command, long argument)');
  const [setSignal, setLease, writeLease, noLease] = [10, 1024, 1, 2];
  // If another process opens the file during the lease, the default signal would kill this one. SIGURG is ignored.
  return (fd) =>
    fcntl(fd, setSignal, constants.signals.SIGURG) === 0 &&
    fcntl(fd, setLease, writeLease) === 0 &&
    fcntl(fd, setLease, noLease) === 0;
}

function bindRequest(lib: ReturnType<Koffi['load']>): Libc['request'] {
  const advise = lib.func('int posix_fadvise(int fd, int64_t offset, int64_t bytes, int advice)');
  return ({ fd, position, bytes }) =>
    new Promise<void>((resolve) => advise.async(fd, position, bytes, willNeed, () => resolve())).catch(
      () => undefined, // Too many calls are running. This one was only a hint.
    );
}

function bindLoad(sendfile: NativeFunction, hasCachestat: (fd: number) => boolean): Libc['load'] {
  let sink: number | undefined;
  return async ({ fd, position, bytes }) => {
    if (!hasCachestat(fd)) return false;
    const offset = new BigInt64Array(new ArrayBuffer(8)).fill(BigInt(position));
    const { promise, resolve } = Promise.withResolvers<boolean>();
    try {
      sink ??= openSync('/dev/null', 'w');
      // The callback refers to `offset`, so that its memory lives until the kernel has updated it.
      sendfile.async(sink, fd, offset, bytes, () => resolve(offset[0] === BigInt(position + bytes)));
    } catch {
      return false; // There is no /dev/null, or too many calls are running.
    }
    return await promise;
  };
}

function bindFileStatus(lib: ReturnType<Koffi['load']>): Pick<Libc, 'changeOf' | 'cachedIdentity'> {
  const statx = lib.func('int statx(int fd, const char *path, int flags, unsigned int mask, void *stat)');
  const file = Buffer.alloc(statxBytes);
  const openat2 = lib.func('int64_t syscall(int64_t number, int64_t at, const char *path, void *how, int64_t bytes)');
  const close = lib.func('int close(int fd)');
  const flags = statxFlags.emptyPath | statxFlags.dontSync;
  return {
    changeOf(fd) {
      if (statx(fd, '', flags, statxMask.ctime | statxMask.size, file) !== 0) return undefined;
      const [seconds, bytes] = [file.readBigInt64LE(statxAt.changedSeconds), file.readBigUInt64LE(statxAt.size)];
      return `${seconds}.${file.readUInt32LE(statxAt.changedNanoseconds)}.${bytes}`;
    },
    cachedIdentity(path, minBytes = 0) {
      const fd = openat2(openat2Call, currentDirectory, path, openCachedPath, openCachedPath.byteLength);
      if (fd < 0) return undefined;
      const result = statx(fd, '', flags, statxMask.inode | statxMask.size, file);
      close(fd);
      if (result !== 0 || file.readBigUInt64LE(statxAt.size) < minBytes) return undefined;
      const [major, minor] = [file.readUInt32LE(statxAt.major), file.readUInt32LE(statxAt.minor)];
      const device = (minor >>> 8) * 2 ** 20 + major * 2 ** 8 + (minor & 0xff); // as in stat(2)
      return `${device}:${file.readBigUInt64LE(statxAt.inode)}`;
    },
  };
}

/** Undefined if the C library lacks the function. */
function optional<T>(find: () => T): T | undefined {
  try {
    return find();
  } catch {
    return undefined;
  }
}

/** Returns the C library, and loads it at the first call. Code that every command loads calls this when it needs to. */
export const findLibc: () => Libc | undefined = lazy(loadLibc);

/** For the code of a server. The mark lets the bundle of the everyday commands leave out this call. */
export const libc: Libc | undefined = /* @__PURE__ */ findLibc();

/** The size of this machine's pages. Without the C library, no call depends on it. */
export function machinePageBytes(): number {
  return findLibc()?.pageBytes ?? 4096;
}

export const pageBytes: number = /* @__PURE__ */ machinePageBytes();
