/** For copies that write all last files in a pass of their own, after the other files. */
import { foldersAround, isLastFile, parentFolder } from './names.ts';

const maxFolders = 100_000;

export const heldBackReason =
  'it marks its folder as complete, and another file there was not restored; name its key to restore it anyway';

/** Remembers the folders in which a file was not copied. If there are too many, all folders count as incomplete. */
export class IncompleteFolders {
  readonly #folders = new Set<string>();

  noteMissing(key: string): void {
    if (this.#folders.size <= maxFolders) for (const folder of foldersAround(key)) this.#folders.add(folder);
  }

  /** Whether the key is the last file of such a folder. */
  holdsBack(key: string): boolean {
    return isLastFile(key) && (this.#folders.has(parentFolder(key)) || this.#folders.size > maxFolders);
  }
}
