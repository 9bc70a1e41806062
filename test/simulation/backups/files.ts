/** The storage of the repository, which keeps no more promises than repository-files.ts asks for. */
import { concatBytes } from '../../../src/base/bytes.ts';
import type { RepositoryFiles } from '../../../src/features/backup/repository-files.ts';
import { repositoryUrl } from './store.ts';

export type Files = Map<string, Uint8Array>;

/** `name` is that of a file, or of the folder that is listed. */
export type Call = { readonly verb: 'put' | 'get' | 'list' | 'delete' | 'catalog'; readonly name: string };

/** Decides when a call takes effect, and whether its caller learns of that. */
export type Carrier = <T>(call: Call, takeEffect: () => T | Promise<T>) => Promise<T>;

const namesPerPage = 4;

export const folderOf = (name: string): string => name.split('/')[0] as string;

/** Each page of a listing is a call of its own, so a listing can have a newer file and lack an older one. */
export function filesThrough(files: Files, carry: Carrier): RepositoryFiles {
  const pageAfter = (folder: string, last: string) =>
    [...files.keys()]
      .filter((name) => name > last && name.startsWith(folder))
      .sort()
      .slice(0, namesPerPage)
      .map((name) => ({ name, bytes: files.get(name)?.byteLength ?? 0 }));
  return {
    url: repositoryUrl,
    put(name, pieces) {
      const content = new Uint8Array(concatBytes(...pieces));
      return carry({ verb: 'put', name }, () => void files.set(name, content));
    },
    get: (name, range) => carry({ verb: 'get', name }, () => files.get(name)?.slice(range?.from, range?.to)),
    async *list(folder) {
      for (let last: string | undefined = ''; last !== undefined;) {
        const after: string = last;
        const page = await carry({ verb: 'list', name: folder }, () => pageAfter(`${folder}/`, after));
        for (const { name, bytes } of page) yield { name: name.slice(folder.length + 1), bytes };
        last = page[namesPerPage - 1]?.name;
      }
    },
    delete: (name) => carry({ verb: 'delete', name }, () => void files.delete(name)),
    close: async () => undefined,
  };
}
