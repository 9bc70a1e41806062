/** Says in which packs a block is. It is only a local cache of the packs' own indexes, and can always be rebuilt. */
import type { DatabaseSync, StatementSync } from 'node:sqlite';
import { type BlockName, decodeBlockName, encodeBlockName } from '../../../base/block-name.ts';
import { inTransaction, openCache } from './local-database.ts';
import type { PackEntry, PackIndex } from './pack.ts';

const schema = `
  CREATE TABLE IF NOT EXISTS packs (number INTEGER PRIMARY KEY AUTOINCREMENT, id TEXT UNIQUE, bytes INT, start INT);
  CREATE TABLE IF NOT EXISTS blocks (name BLOB, pack INT, at INT, bytes INT, PRIMARY KEY (name, pack)) WITHOUT ROWID;
`;

/** `bytes` is the size of the file, and `start` the position of its first block. */
export type Pack = { readonly id: string; readonly bytes: number; readonly start: number };

export type Location = PackEntry & { readonly pack: Pack };

export class BlockIndex {
  readonly #database: DatabaseSync;
  readonly #find: StatementSync;
  /** A row of `blocks` counts only while its pack is in this map. */
  readonly #packs = new Map<number, Pack>();
  readonly #numbers = new Map<string, number>();

  constructor(directory: string, name: string) {
    this.#database = openCache(directory, name, schema);
    this.#find = this.#database.prepare('SELECT pack, at, bytes FROM blocks WHERE name = ?');
    for (const { number, ...pack } of this.#database.prepare('SELECT * FROM packs').iterate())
      this.#remember(number as number, pack as Pack);
  }

  get packs(): Pack[] {
    return [...this.#packs.values()];
  }

  find(name: BlockName): Location[] {
    return this.#find.all(encodeBlockName(name)).flatMap(({ pack: number, at, bytes }) => {
      const pack = this.#packs.get(number as number);
      return pack === undefined ? [] : { name, pack, at: at as number, bytes: bytes as number };
    });
  }

  /** Reads the whole index, so it is slow. */
  namesIn(id: string): BlockName[] {
    const rows = this.#database.prepare('SELECT name FROM blocks WHERE pack = ?').all(this.#numbers.get(id) ?? 0);
    return rows.map(({ name }) => decodeBlockName(name as Uint8Array));
  }

  add(id: string, bytes: number, { start, entries }: PackIndex): void {
    if (this.#numbers.has(id)) return;
    const database = this.#database;
    let number = 0;
    inTransaction(database, () => {
      const addPack = database.prepare('INSERT OR REPLACE INTO packs (id, bytes, start) VALUES (?, ?, ?)');
      number = Number(addPack.run(id, bytes, start).lastInsertRowid);
      const addBlock = database.prepare('INSERT OR IGNORE INTO blocks VALUES (?, ?, ?, ?)');
      for (const entry of entries) addBlock.run(encodeBlockName(entry.name), number, entry.at, entry.bytes);
    });
    this.#remember(number, { id, bytes, start });
  }

  forget(id: string): void {
    const number = this.#numbers.get(id);
    if (number === undefined) return;
    this.#database.prepare('DELETE FROM packs WHERE number = ?').run(number);
    this.#packs.delete(number);
    this.#numbers.delete(id);
  }

  /** Deletes the rows of forgotten packs. It pauses between its steps, so that the process keeps serving. */
  async compact(pause: () => Promise<void>): Promise<void> {
    const remove = this.#database.prepare(
      'DELETE FROM blocks WHERE name >= ? AND name < ? AND pack NOT IN (SELECT number FROM packs)',
    );
    const next = this.#database.prepare('SELECT name FROM blocks WHERE name >= ? ORDER BY name LIMIT 1 OFFSET 10000');
    const end = new Uint8Array(64).fill(0xff);
    for (let from: Uint8Array = Uint8Array.of(0); from !== end; await pause()) {
      const to = (next.get(from)?.name as Uint8Array | undefined) ?? end;
      remove.run(from, to);
      from = to;
    }
  }

  close(): void {
    this.#database.close();
  }

  #remember(number: number, pack: Pack): void {
    this.#packs.set(number, pack);
    this.#numbers.set(pack.id, number);
  }
}
