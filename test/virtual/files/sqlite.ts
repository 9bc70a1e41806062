/**
 * SQLite is real, and needs real files. While a database is open, its content and that of its write-ahead log therefore
 * move into a temporary folder. Programs still find both under their virtual names, and can damage or delete them.
 *
 * A kill leaves the files as they are, without a checkpoint. A power failure tears the part of the log that SQLite
 * would not have synced. A full or failing disk refuses `COMMIT`; other statements do not notice it.
 */

import { basename, dirname, join, resolve } from 'node:path';
import { type DatabaseSyncOptions, DatabaseSync as RealDatabase, type StatementSync } from 'node:sqlite';
import { current } from '../scheduler.ts';
import { bytesOf, type Content, MemoryContent } from './content.ts';
import { Descriptor } from './descriptors.ts';
import { directoryAt } from './disk.ts';
import { type Directory, File } from './inodes.ts';
import { realFs } from './real.ts';
import { makeScratchFolder } from './scratch.ts';

const scratchFolder = makeScratchFolder();

class RealContent implements Content {
  readonly fd: number;

  constructor(path: string) {
    this.fd = realFs.openSync(path, realFs.constants.O_RDWR | realFs.constants.O_CREAT);
  }

  get size(): number {
    return realFs.fstatSync(this.fd).size;
  }

  read(into: Uint8Array, position: number): number {
    return realFs.readSync(this.fd, into, 0, into.byteLength, position);
  }

  write(bytes: Uint8Array, position: number): void {
    realFs.writeSync(this.fd, bytes, 0, bytes.byteLength, position);
  }

  truncate(size: number): void {
    realFs.ftruncateSync(this.fd, size);
  }
}

function moveToRealFile(file: File, path: string): void {
  const bytes = bytesOf(file.content);
  file.content = new RealContent(path);
  file.content.write(bytes, 0);
}

function moveToMemory(file: File, durableBytes = Number.POSITIVE_INFINITY): void {
  if (!(file.content instanceof RealContent)) return;
  const bytes = bytesOf(file.content);
  realFs.closeSync(file.content.fd);
  file.content = new MemoryContent();
  file.content.write(bytes.subarray(0, durableBytes), 0);
  file.beginSync()();
  file.content.write(bytes.subarray(durableBytes), durableBytes);
  file.account();
}

/** The layout of the log and of its index is described at sqlite.org/walformat.html. */
const logFormat = { headerBytes: 32, frameHeaderBytes: 24, pageSizeAt: 8, checkpointedFramesAt: 96 };

export const openDatabases = new Map<File, OpenDatabase>();
let lastDatabase = 0;

/** The state that all connections to one file share. */
class OpenDatabase {
  readonly realPath: string;
  readonly file: File;
  connections = 0;
  /** The value of `PRAGMA synchronous` that the program has set. The real files are never synced. */
  synchronous = 'full';
  readonly #directory: Directory;
  readonly #name: string;
  #log: File | undefined;
  /** The log that was found on opening counts as durable, because a part of it may have been checkpointed. */
  readonly #inherited: { readonly header: Buffer; readonly size: number };

  constructor(file: File, path: string) {
    this.realPath = join(scratchFolder, String(++lastDatabase));
    this.file = file;
    this.#directory = directoryAt(dirname(path));
    this.#name = basename(path);
    moveToRealFile(file, this.realPath);
    const log = this.#directory.entries.get(`${this.#name}-wal`);
    // SQLite discards the log of an empty database.
    if (log instanceof File && file.content.size > 0) this.#attachLog(log);
    this.#inherited = { header: this.#logHeader(), size: this.#log?.content.size ?? 0 };
    openDatabases.set(file, this);
  }

  /** Gives the log its virtual name once SQLite has created it. */
  noticeLog(): void {
    if (this.#log === undefined && realFs.existsSync(`${this.realPath}-wal`))
      this.#attachLog(new File(this.file.disk, this.file.permissions));
  }

  account(): void {
    this.file.account();
    this.#log?.account();
  }

  /** Moves the files back to memory as they are now. */
  end(): void {
    openDatabases.delete(this.file);
    moveToMemory(this.file);
    if (this.#log !== undefined) moveToMemory(this.#log, this.#durableLogBytes());
    const isLogDeleted = this.#log !== undefined && this.#log.links > 0 && !realFs.existsSync(`${this.realPath}-wal`);
    if (isLogDeleted) for (const suffix of ['-wal', '-shm']) this.#directory.set(this.#name + suffix, undefined);
    for (const suffix of ['', '-wal', '-shm']) realFs.rmSync(this.realPath + suffix, { force: true });
  }

  #attachLog(log: File): void {
    this.#log = log;
    moveToRealFile(log, `${this.realPath}-wal`);
    this.#directory.set(`${this.#name}-wal`, log);
    this.#directory.set(`${this.#name}-shm`, new File(log.disk, log.permissions));
    // SQLite syncs the directory of a new log.
    this.#directory.beginSync()();
  }

  #logHeader(): Buffer {
    const header = Buffer.alloc(logFormat.headerBytes);
    this.#log?.content.read(header, 0);
    return header;
  }

  #durableLogBytes(): number {
    if (this.synchronous === 'off') return 0;
    if (this.synchronous !== 'normal' || !realFs.existsSync(`${this.realPath}-shm`)) return Number.POSITIVE_INFINITY;
    const header = this.#logHeader();
    const frames = realFs.readFileSync(`${this.realPath}-shm`).readUInt32LE(logFormat.checkpointedFramesAt);
    const frameBytes = logFormat.frameHeaderBytes + header.readUInt32BE(logFormat.pageSizeAt);
    const inheritedBytes = header.equals(this.#inherited.header) ? this.#inherited.size : 0;
    return Math.max(inheritedBytes, logFormat.headerBytes + frames * frameBytes);
  }
}

function sqliteError(errcode: number, errstr: string): Error {
  return Object.assign(new Error(errstr), { code: 'ERR_SQLITE_ERROR', errcode, errstr });
}

function openDatabase(path: string, { readOnly }: DatabaseSyncOptions): OpenDatabase {
  let file: File;
  try {
    const descriptor = new Descriptor(path, readOnly ? 'r' : 'a+', 0o644);
    descriptor.release();
    file = descriptor.file;
  } catch {
    throw sqliteError(14, 'unable to open database file');
  }
  return openDatabases.get(file) ?? new OpenDatabase(file, path);
}

export class DatabaseSync extends RealDatabase {
  readonly #shared: OpenDatabase | undefined;
  readonly #owner = current();

  constructor(path: string, options: DatabaseSyncOptions = {}) {
    const shared = path === '' || path === ':memory:' ? undefined : openDatabase(resolve(path), options);
    // Waiting for a lock would be pointless, because its holder runs on the same thread.
    super(shared?.realPath ?? ':memory:', { ...options, timeout: 0 });
    this.#shared = shared;
    if (shared !== undefined) shared.connections += 1;
    this.#owner.resources.add(this);
  }

  override exec(sql: string): void {
    const setting = /(?<=PRAGMA synchronous = )\w+/;
    const asked = setting.exec(sql)?.[0];
    if (asked !== undefined && this.#shared !== undefined) this.#shared.synchronous = asked.toLowerCase();
    if (sql === 'COMMIT') this.#beforeCommit();
    super.exec(sql.replace(setting, 'OFF'));
    this.#shared?.noticeLog();
  }

  override prepare(sql: string, options?: Parameters<RealDatabase['prepare']>[1]): StatementSync {
    const statement = super.prepare(sql, options ?? {});
    this.#shared?.noticeLog();
    if (sql !== 'COMMIT') return statement;
    const commit = statement.run.bind(statement);
    statement.run = () => {
      this.#beforeCommit();
      return commit();
    };
    return statement;
  }

  override close(): void {
    super.close();
    this.#leave();
  }

  override [Symbol.dispose](): void {
    if (this.isOpen) this.close();
  }

  /** The process has ended. The files are taken away first, so that SQLite cannot tidy them up. */
  release(): void {
    this.#leave();
    super.close();
  }

  #leave(): void {
    this.#owner.resources.delete(this);
    if (this.#shared !== undefined && --this.#shared.connections === 0) this.#shared.end();
  }

  #beforeCommit(): void {
    if (this.#shared === undefined) return;
    this.#shared.account();
    const { disk } = this.#shared.file;
    const hasError = disk.refuses('write');
    if (!hasError && disk.freeBytes > 0) return;
    super.exec('ROLLBACK');
    throw hasError ? sqliteError(10, 'disk I/O error') : sqliteError(13, 'database or disk is full');
  }
}
