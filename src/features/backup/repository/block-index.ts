/**
 * Says in which packs a block is. It is only a local cache of the packs' own indexes, and can always be rebuilt. A lost
 * row would let pruning delete a needed block, so each pack has a checksum over all its rows. A job verifies them when
 * it begins, and again before it publishes or deletes anything.
 */
import type { DatabaseSync, StatementSync } from 'node:sqlite';
import { type BlockName, decodeBlockName, encodeBlockName } from '../../../base/block-name.ts';
import { utf8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { crc32c } from '../../../base/hash.ts';
import { deleteCache, inTransaction, openCache } from './local-database.ts';
import type { PackEntry, PackIndex } from './pack.ts';

const schema = `
  CREATE TABLE IF NOT EXISTS packs (number INTEGER PRIMARY KEY AUTOINCREMENT, id TEXT, bytes INT, start INT, sum INT);
  CREATE TABLE IF NOT EXISTS blocks (name BLOB, pack INT, at INT, bytes INT, PRIMARY KEY (name, pack)) WITHOUT ROWID;
`;

/** `bytes` is the size of the file, and `start` the position of its first block. */
export type Pack = { readonly id: string; readonly bytes: number; readonly start: number };

export type Location = PackEntry & { readonly pack: Pack };

type BlockRow = [name: Uint8Array, pack: number, at: number, bytes: number];
type Pause = () => Promise<void>;

const rowsPerStep = 2_000;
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

  get packs(): Pack[] {
    return [...this.#packs.values()];
  }

  find(name: BlockName): Location[] {
    return this.#use(() => this.#find.all(encodeBlockName(name))).flatMap(({ pack: number, at, bytes }) => {
      const pack = this.#packs.get(number as number);
      return pack === undefined ? [] : { name, pack, at: at as number, bytes: bytes as number };
    });
  }

  /** Reads the whole index, so it is slow. */
  namesIn(id: string): BlockName[] {
    const select = this.#database.prepare('SELECT name FROM blocks WHERE pack = ?');
    const rows = this.#use(() => select.all(this.#numbers.get(id) ?? 0));
    return rows.map(({ name }) => decodeBlockName(name as Uint8Array));
  }

  add(id: string, bytes: number, { start, entries }: PackIndex): void {
    if (this.#numbers.has(id)) return;
    const database = this.#database;
    const pack = { id, bytes, start };
    let [number, sum] = [0, checksumOfPack(pack)];
    const insert = () => {
      const addPack = database.prepare('INSERT INTO packs (id, bytes, start) VALUES (?, ?, ?)');
      number = Number(addPack.run(id, bytes, start).lastInsertRowid);
      const addBlock = database.prepare('INSERT OR REPLACE INTO blocks VALUES (?, ?, ?, ?)');
      for (const entry of entries) {
        const row: BlockRow = [encodeBlockName(entry.name), number, entry.at, entry.bytes];
        addBlock.run(...row);
        sum += checksumOfBlock(row);
      }
      database.prepare('UPDATE packs SET sum = ? WHERE number = ?').run(sum, number);
    };
    this.#use(() => inTransaction(database, insert));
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
    const sums = new Map([...this.#packs].map(([number, pack]) => [number, checksumOfPack(pack)]));
    let last: BlockRow = [Uint8Array.of(0), 0, 0, 0];
    const step = () => {
      const page = this.#database.prepare(
        'SELECT name, pack, at, bytes FROM blocks WHERE (name, pack) > (?, ?) ORDER BY name, pack LIMIT ?',
      );
      page.setReturnArrays(true);
      const rows = page.all(last[0], last[1], rowsPerStep) as unknown as BlockRow[];
      for (const row of rows) {
        const [name, number] = row;
        // Even the row of a forgotten pack misleads a search if it is out of order.
        if ((Buffer.compare(name, last[0]) || number - last[1]) <= 0) this.#isDamaged = true;
        const sum = sums.get(number);
        if (sum !== undefined) sums.set(number, sum + checksumOfBlock(row));
        last = row;
      }
      return rows.length;
    };
    while (!this.#isDamaged && this.#use(step) === rowsPerStep) await pause();
    if (this.#isDamaged || [...sums].some(([number, sum]) => sum !== this.#sums.get(number))) throw this.#damaged();
  }

  /** Forgets all packs if the index is damaged. */
  async clearIfDamaged(pause: Pause): Promise<void> {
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
    this.#find = this.#database.prepare('SELECT pack, at, bytes FROM blocks WHERE name = ?');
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
    if (this.#numbers.has(pack.id)) this.#isDamaged = true;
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

function checksumOfBlock([name, , at, bytes]: BlockRow): number {
  return crc32c(utf8(`${decodeBlockName(name)} ${at} ${bytes}`));
}
