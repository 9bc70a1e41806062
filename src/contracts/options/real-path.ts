/** Finds out where a path leads. */
import { readlink, realpath } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { CopysetError } from '../../base/errors.ts';
import { isUrl } from '../storage/volume-location.ts';

/** The limit of Linux. */
const maxLinks = 40;

/**
 * Resolves the symbolic links in a path, even if the path or the target of a link does not exist yet. Like `resolve`,
 * it first removes each `..` together with the name before it. A URL stays as it is.
 */
export async function withoutLinks(path: string): Promise<string> {
  let links = 0;
  const follow = (each: string): Promise<string> =>
    realpath(each).catch(async () => {
      const inRealParent = join(await follow(dirname(each)), basename(each));
      const target = await readlink(inRealParent).catch(() => undefined);
      if (target === undefined) return inRealParent;
      if (++links > maxLinks) throw new CopysetError('request.invalid', `${path} has too many symbolic links`);
      return follow(target.startsWith('/') ? target : `${dirname(inRealParent)}/${target}`);
    });
  return isUrl(path) ? path : await follow(resolve(path));
}

/** Whether the path is the directory or lies below it. Both must be results of `withoutLinks`. */
export function isInside(path: string, directory: string): boolean {
  return join(path, '/').startsWith(join(directory, '/'));
}
