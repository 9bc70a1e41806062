/**
 * Says in which packs a block is. It is only a local cache of the packs' own indexes, and can always be rebuilt. A lost
 * row would let pruning delete a needed block, so each pack has a checksum over all its rows. A job verifies them when
 * it begins, and again before it publishes or deletes anything. Only an increment of a large store does not. A lost
 * row makes it store a block twice, and each row that it finds has a checksum of its own.
 */
import type { DatabaseSync, StatementSync } from 'node:sqlite';
import { utf8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { crc32c } from '../../../base/hash/hash.ts';
import { type BlockName, decodeBlockName, encodeBlockName } from '../../../contracts/storage/block-name.ts';
import { deleteCache, inTransaction, openCache } from './local-database.ts';
import type { PackEntry, PackIndex } from './pack.ts';

const schema = `
  CREATE TABLE IF NOT EXISTS packs (number INTEGER PRIMARY KEY AUTOINCREMENT, id TEXT, bytes INT, start INT, sum INT);
  CREATE TABLE IF NOT EXISTS blocks (name BLOB, pack INT, at INT, bytes INT, sum INT, PRIMARY KEY (name, pack))
    WITHOUT ROWID;
`;

/** `bytes` is the size of the file, and `start` the position of its first block. */
export type Pack = { readonly id: string; readonly bytes: number; readonly start: number };

export type Location = PackEntry & { readonly pack: Pack };

type BlockRow = [name: Uint8Array, pack: number, at: number, bytes: number];
type FoundRow = { pack: number; at: number; bytes: number; sum: number };
type Pause = () => Promise<void>;

const rowsPerStep = 2_000;
/** In a large index, each insert changes another page. */
const insertsPerStep = 500;
/** These are SQLite's codes for a locked file and a full disk, which say nothing about the content. */
const transientCodes: readonly unknown[] = [5, 13];

export class BlockIndex {
  readonly #directory: string;
  readonly #name: string;
  #database!: DatabaseSync;
  #find!: StatementSync;
  /** A row of `blocks` counts only while its pack is in this map. */
  readonly #packs = new Map<number, Pack>();
  readonly #numbers = new Map<string, number>();
  readonly #sums = new Map<number, number>();
  #isDamaged = false;

  constructor(directory: string, name: string) {
    this.#directory = directory;
    this.#name = name;
    try {
      this.#open();
    } catch {
      // The second attempt reports the error if the file was not its cause.
      this.#beginEmpty();
    }
  }

  /** The packs are in the order in which they were added. */
  get packs(): Pack[] {
    return [...this.#packs.values()];
  }

  find(name: BlockName): Location[] {
    const rows = this.#use(() => this.#find.all(encodeBlockName(name))) as FoundRow[];
    return rows.flatMap(({ pack: number, at, bytes, sum }) => {
      const pack = this.#packs.get(number);
      if (pack === undefined) return [];
      if (sum !== checksumOfBlock(pack, { name, at, bytes })) throw this.#damaged();
      return { name, pack, at, bytes };
    });
  }

  /** The row of the pack comes last, so an interrupted call leaves only rows that do not count. */
  async add(id: string, bytes: number, { start, entries }: PackIndex, pause: Pause): Promise<void> {
    if (this.#numbers.has(id)) return;
    const database = this.#database;
    const pack = { id, bytes, start };
    let [number, sum] = [0, checksumOfPack(pack)];
    const reserveNumber = () => {
      number = Number(database.prepare('INSERT INTO packs DEFAULT VALUES').run().lastInsertRowid);
      database.prepare('DELETE FROM packs WHERE number = ?').run(number);
    };
    const insert = (batch: readonly PackEntry[]) => {
      const addBlock = database.prepare('INSERT OR REPLACE INTO blocks VALUES (?, ?, ?, ?, ?)');
      for (const entry of batch) {
        const checksum = checksumOfBlock(pack, entry);
        addBlock.run(encodeBlockName(entry.name), number, entry.at, entry.bytes, checksum);
        sum += checksum;
      }
    };
    this.#use(() => inTransaction(database, reserveNumber));
    // Neighboring names share pages, so sorted batches write fewer of them.
    const sorted = entries.toSorted((left, right) => (left.name < right.name ? -1 : 1));
    for (let at = 0; at < sorted.length; at += insertsPerStep) {
      if (at > 0) await pause();
      this.#use(() => inTransaction(database, () => insert(sorted.slice(at, at + insertsPerStep))));
    }
    if (this.#numbers.has(id)) return;
    this.#use(() => database.prepare('INSERT INTO packs VALUES (?, ?, ?, ?, ?)').run(number, id, bytes, start, sum));
    this.#remember(number, pack, sum);
  }

  forget(id: string): void {
    const number = this.#numbers.get(id);
    if (number === undefined) return;
    this.#use(() => this.#database.prepare('DELETE FROM packs WHERE number = ?').run(number));
    this.#packs.delete(number);
    this.#sums.delete(number);
    this.#numbers.delete(id);
  }

  /** Reads the whole index. Rejects with `disk.io` if it is damaged, so that its earlier answers may be wrong. */
  async verify(pause: Pause): Promise<void> {
    const sums = new Map<number, number>();
    for (const [number, pack] of this.#packs)
      if (sums.set(number, checksumOfPack(pack)).size % rowsPerStep === 0) await pause();
    let last: BlockRow = [Uint8Array.of(0), 0, 0, 0];
    const step = () => {
      const page = this.#database.prepare(
        'SELECT name, pack, at, bytes FROM blocks WHERE (name, pack) > (?, ?) ORDER BY name, pack LIMIT ?',
      );
      page.setReturnArrays(true);
      const rows = page.all(last[0], last[1], rowsPerStep) as unknown as BlockRow[];
      for (const row of rows) {
        const [name, number, at, bytes] = row;
        // Even the row of a forgotten pack misleads a search if it is out of order.
        if ((Buffer.compare(name, last[0]) || number - last[1]) <= 0) this.#isDamaged = true;
        const pack = this.#packs.get(number);
        if (pack !== undefined)
          sums.set(number, (sums.get(number) ?? 0) + checksumOfBlock(pack, { name: decodeBlockName(name), at, bytes }));
        last = row;
      }
      return rows.length;
    };
    while (!this.#isDamaged && this.#use(step) === rowsPerStep) await pause();
    if (this.#isDamaged || [...sums].some(([number, sum]) => sum !== this.#sums.get(number))) throw this.#damaged();
  }

  /** Forgets all packs if the index is damaged. With `isQuick`, it does not look for damage that is not known yet. */
  async clearIfDamaged(pause: Pause, { isQuick }: { readonly isQuick: boolean }): Promise<void> {
    if (isQuick && !this.#isDamaged) return;
    await this.verify(pause).catch((error: unknown) => {
      if (!this.#isDamaged) throw error;
      this.#beginEmpty();
    });
  }

  /** Deletes the rows of forgotten packs. It pauses between its steps, so that the process keeps serving. */
  async compact(pause: Pause): Promise<void> {
    const remove = this.#database.prepare(
      'DELETE FROM blocks WHERE name >= ? AND name < ? AND pack NOT IN (SELECT number FROM packs)',
    );
    const next = this.#database.prepare('SELECT name FROM blocks WHERE name >= ? ORDER BY name LIMIT 1 OFFSET 10000');
    const end = new Uint8Array(64).fill(0xff);
    for (let from: Uint8Array = Uint8Array.of(0); from !== end; await pause()) {
      const to = (this.#use(() => next.get(from))?.name as Uint8Array | undefined) ?? end;
      this.#use(() => remove.run(from, to));
      from = to;
    }
  }

  close(): void {
    if (this.#database?.isOpen) this.#database.close();
  }

  #open(): void {
    this.#database = openCache(this.#directory, this.#name, schema);
    this.#find = this.#database.prepare('SELECT pack, at, bytes, sum FROM blocks WHERE name = ?');
    const packs = this.#database.prepare('SELECT number, id, bytes, start, sum FROM packs');
    for (const { number, sum, ...pack } of packs.iterate())
      this.#remember(number as number, pack as Pack, sum as number);
  }

  #beginEmpty(): void {
    this.close();
    deleteCache(this.#directory, this.#name);
    for (const map of [this.#packs, this.#numbers, this.#sums]) map.clear();
    this.#open();
    this.#isDamaged = false;
  }

  #remember(number: number, pack: Pack, sum: number): void {
    if (typeof pack.id !== 'string' || this.#numbers.has(pack.id)) this.#isDamaged = true;
    this.#packs.set(number, pack);
    this.#sums.set(number, sum);
    this.#numbers.set(pack.id, number);
  }

  /** Damage can cause any error, and some of it is noticed only by a write. */
  #use<T>(work: () => T): T {
    try {
      return work();
    } catch (error) {
      throw transientCodes.includes((error as { errcode?: number }).errcode) ? error : this.#damaged(error);
    }
  }

  /** The code is not `format.damaged`, which would blame the repository. */
  #damaged(cause?: unknown): CopysetError {
    this.#isDamaged = true;
    const problem = `The local index ${this.#directory}/${this.#name} is damaged`;
    return new CopysetError('disk.io', `${problem}. Check that disk, and try again: the index is then rebuilt`, {
      cause,
    });
  }
}

function checksumOfPack({ id, bytes, start }: Pack): number {
  return crc32c(utf8(`${id} ${bytes} ${start}`));
}

function checksumOfBlock({ id }: Pack, { name, at, bytes }: PackEntry): number {
  return crc32c(utf8(`${id} ${name} ${at} ${bytes}`));
}
