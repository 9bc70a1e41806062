/**
 * A log has the changes of the catalog after one snapshot of a copy, in order. Its file is written once, from beginning
 * to end, so whatever precedes a torn or damaged frame is a state that the catalog has had. See
 * docs/formats/volume-file.md.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { asBuffer, utf8 } from '../../../base/bytes.ts';
import { decrypt, deriveKey, encrypt } from '../../../base/encryption/cipher.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { systemRandom } from '../../../base/random.ts';
import { ByteReader, ByteWriter } from '../../../base/streams/byte-stream.ts';
import { MiB } from '../../../base/units.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import type { Disk, DiskFile } from '../../../store/disk/disk.ts';
import { decodeChanges, encodeChanges } from '../../../store/kv/change-codec.ts';
import type { Change } from '../../../store/kv/kv.ts';

/** `disk` has the folder of the copy as its root. */
export type LogPlace = { readonly disk: Disk; readonly rootSecret: string };

/** `atMs` is the time at which the catalog had no later changes, or 0 if that is unknown. */
export type Frame = { readonly atMs: number; readonly changes: readonly Change[] };

const folder = 'log';
const lengthBytes = 4;
/** No writer makes a frame this large, so a damaged length cannot use up the memory. */
const maxFrameBytes = 256 * MiB;

/** Each file has its own key, and each frame is bound to its position, so that none is accepted in another place. */
function keyOf({ rootSecret }: LogPlace, name: string): Uint8Array {
  return deriveKey(rootSecret, `copyset catalog log v1 ${name}`);
}

export class LogFile {
  readonly name: string;
  readonly #file: DiskFile;
  readonly #key: Uint8Array;
  #position = 0;

  /** Creates an empty log that follows this snapshot. Rejects with the errors of the disk. */
  static async create(place: LogPlace, snapshot: string, call: CallOptions): Promise<LogFile> {
    const { disk } = place;
    const name = `${snapshot}.${newId(systemRandom)}`;
    await disk.makeDirectory(folder, call);
    const file = await disk.open(`${folder}/${name}`, 'create-new', call);
    try {
      for (const path of [folder, '']) await disk.syncDirectory(path, call);
    } catch (error) {
      void file.close().catch(() => undefined);
      throw error;
    }
    return new LogFile(name, file, keyOf(place, name));
  }

  constructor(name: string, file: DiskFile, key: Uint8Array) {
    this.name = name;
    this.#file = file;
    this.#key = key;
  }

  /** Resolves when the frame is durable. Calls must not overlap, and none may follow one that has failed. */
  async append({ atMs, changes }: Frame, call: CallOptions): Promise<void> {
    const text = new ByteWriter().varint(atMs).block(encodeChanges(changes)).finish();
    const sealed = encrypt(this.#key, { text, label: utf8(String(this.#position)), random: systemRandom });
    const length = Buffer.alloc(lengthBytes);
    length.writeUInt32BE(sealed.byteLength);
    await this.#file.write([length, sealed], this.#position, call);
    await this.#file.sync(call);
    this.#position += lengthBytes + sealed.byteLength;
  }

  close(): Promise<void> {
    return this.#file.close();
  }
}

/** Lists the logs of a copy, each with the id of the snapshot that it follows. */
export async function listLogs(disk: Disk, call: CallOptions): Promise<{ name: string; snapshot: string }[]> {
  const names = await disk.list(folder, call).catch((error: unknown) => {
    if (!isCopysetError(error, 'disk.not_found')) throw error;
    return [];
  });
  return names.map((name) => ({ name, snapshot: name.slice(0, name.lastIndexOf('.')) }));
}

export function deleteLog(disk: Disk, name: string, call: CallOptions): Promise<void> {
  return disk.remove(`${folder}/${name}`, call);
}

/** Deletes all logs of a copy, except for the one named `kept`. */
export async function deleteLogs(disk: Disk, { kept, ...call }: CallOptions & { kept?: string }): Promise<void> {
  for (const { name } of await listLogs(disk, call)) if (name !== kept) await deleteLog(disk, name, call);
}

/** Yields the frames before the first one that is torn or damaged. Rejects with the errors of the disk. */
export async function* readFrames(place: LogPlace, name: string, call: CallOptions): AsyncGenerator<Frame> {
  const key = keyOf(place, name);
  await using stack = new AsyncDisposableStack();
  const file = stack.adopt(await place.disk.open(`${folder}/${name}`, 'read', call), (opened) => opened.close());
  const read = async (position: number, bytes: number) => {
    const into = new Uint8Array(bytes);
    return (await file.read(into, position, call)) === bytes ? into : undefined;
  };
  for (let position = 0; ;) {
    const length = await read(position, lengthBytes);
    const bytes = length === undefined ? 0 : asBuffer(length).readUInt32BE();
    const sealed = bytes > 0 && bytes <= maxFrameBytes ? await read(position + lengthBytes, bytes) : undefined;
    const text = sealed && decrypt(key, sealed, utf8(String(position)));
    if (text === undefined) return;
    const reader = new ByteReader(text);
    yield { atMs: reader.varint(), changes: decodeChanges(reader.block()) };
    position += lengthBytes + bytes;
  }
}
