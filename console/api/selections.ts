/**
 * Remembers which of the files that a user chose together have not been uploaded, so that a page can name them after a
 * reload. Each tab has a record in the browser's storage and holds a lock of the same name. Another tab takes the
 * record over when it gets that lock, so it never calls a running upload interrupted.
 */

export type Selection = {
  readonly user: string;
  readonly bucket: string;
  /** The folder to which the files were uploaded. */
  readonly key: string;
  readonly files: number;
  readonly missingFiles: number;
  /** The keys of the first missing files. */
  readonly missing: readonly string[];
};

/** The storage has only a few megabytes. */
export const maxNamed = 1000;

const storagePrefix = 'copyset-selections:';
const ownName = storagePrefix + crypto.randomUUID();

const recordNames = () => Object.keys(localStorage).filter((name) => name.startsWith(storagePrefix));

/** Replaces a record, by default that of this tab. Uploads must go on if the storage is full. */
export function saveSelections(selections: readonly Selection[], name = ownName): void {
  try {
    if (selections.length === 0) localStorage.removeItem(name);
    else localStorage.setItem(name, JSON.stringify(selections));
  } catch {
    localStorage.removeItem(name);
  }
}

/** Removes the user's selections from the records of all tabs. */
export function forgetSelections(user: string): void {
  for (const name of recordNames()) {
    const selections: readonly Selection[] = JSON.parse(localStorage.getItem(name) ?? '[]');
    const ofOthers = selections.filter((selection) => selection.user !== user);
    saveSelections(ofOthers, name);
  }
}

/** Calls `adopt` with the selections of each earlier tab, as soon as that has been closed or reloaded. */
export function adoptSelections(adopt: (selections: readonly Selection[]) => void): void {
  void navigator.locks.request(ownName, () => Promise.withResolvers().promise);
  for (const name of recordNames())
    void navigator.locks.request(name, () => {
      const text = localStorage.getItem(name);
      localStorage.removeItem(name);
      if (text !== null) adopt(JSON.parse(text));
    });
}

/** Returns what remains of a selection when another one has taken over some of its files. */
export function without(selection: Selection, isTaken: (key: string) => boolean): Selection[] {
  const missing = selection.missing.filter((key) => !isTaken(key));
  const taken = selection.missing.length - missing.length;
  if (missing.length === 0) return [];
  return [{ ...selection, missing, files: selection.files - taken, missingFiles: selection.missingFiles - taken }];
}
