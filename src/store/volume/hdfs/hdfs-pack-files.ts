/** Packs as files in the data directory of an HDFS volume. Implements pack-files.ts. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { isCopysetError, throwIfBug } from '../../../base/errors.ts';
import type { PackBody, PackFile, PackFiles } from '../packs/pack-files.ts';
import { type HdfsPlace, uploadsPath } from './place.ts';

/** A quota must have space for a whole HDFS block, even if the file is small. */
const minBlockBytes = 2 ** 20;

export class HdfsPackFiles implements PackFiles {
  readonly #place: HdfsPlace;
  readonly #folder: string;

  /** `folder` is the current owner's data directory. */
  constructor(place: HdfsPlace, folder: string) {
    this.#place = place;
    this.#folder = folder;
  }

  async list(options: CallOptions = {}): Promise<readonly PackFile[]> {
    return (await Array.fromAsync(this.#place.client.list(this.#folder, options))).flat();
  }

  async write(
    name: string,
    body: PackBody,
    { isDelete = false, ...options }: Parameters<PackFiles['write']>[2] = {},
  ): Promise<void> {
    const { client, replication, blockBytes } = this.#place;
    const settings = { ...options, replication, temporaryDirectory: uploadsPath(this.#place) };
    try {
      await client.write(this.pathOf(name), body, { ...settings, blockBytes }).catch((error: unknown) => {
        if (!isDelete || !isCopysetError(error, 'disk.full')) throw error;
        return client.write(this.pathOf(name), body, { ...settings, blockBytes: minBlockBytes });
      });
    } catch (error) {
      // Remove the file, because the final rename may have succeeded even though its response was lost.
      this.remove(name).catch(throwIfBug);
      throw error;
    }
  }

  read(name: string, range: Parameters<PackFiles['read']>[1], options: Parameters<PackFiles['read']>[2] = {}) {
    return this.#place.client.readBytes(this.pathOf(name), range, options);
  }

  async remove(name: string, options: CallOptions = {}): Promise<void> {
    await this.#place.client.delete(this.pathOf(name), options);
  }

  pathOf(name: string): string {
    return `${this.#folder}/${name}`;
  }
}
