/** Short names for volumes, so that people need not read or type ids. */

type VolumeLocation = { readonly id: string; readonly path: string; readonly isInUse: boolean };

const namePattern = /^[A-Za-z0-9][\w.-]{0,23}$/;
const shortIdLength = 8;

/**
 * Returns a unique name for each volume id. The name is the last path component that distinguishes the volume from the
 * others: `v2` for `volumes/v2`, and `disk2` for `/mnt/disk2/copyset`. If there is no such component, the name is the
 * start of the id. A former volume whose path is now used by another volume gets a suffix.
 */
export function volumeNames(volumes: readonly VolumeLocation[]): ReadonlyMap<string, string> {
  const byPath = Map.groupBy(volumes, ({ path }) => path);
  const parts = [...byPath.keys()].map(partsOf);
  const lastParts = Map.groupBy(parts, (each) => each.at(-1));
  const allParts = Map.groupBy(
    parts.flatMap((each) => [...new Set(each)]),
    String,
  );
  const names = new Map<string, string>();
  for (const [path, here] of byPath) {
    const [last = '', ...above] = partsOf(path).toReversed();
    const unique = above.filter((part) => allParts.get(part)?.length === 1);
    const name = [...(lastParts.get(last)?.length === 1 ? [last] : []), ...unique].find((each) =>
      namePattern.test(each),
    );
    const current = here.length === 1 ? here[0] : here.find(({ isInUse }) => isInUse);
    for (const { id } of here) {
      if (name === undefined) names.set(id, id.slice(0, shortIdLength));
      else names.set(id, id === current?.id ? name : `${name}@${id.slice(0, 4)}`);
    }
  }
  return names;
}

/** Splits a path or URL into its components, without the URL's scheme and parameters. */
function partsOf(path: string): string[] {
  return path
    .replace(/^\w+:\/\/([^?]*).*$/s, '$1')
    .split('/')
    .filter((part) => part !== '');
}

/** Replaces the ids of these volumes in a message by their names. */
export function withVolumeNames(text: string, volumes: readonly { readonly id: string; readonly name: string }[]) {
  return text.replace(/(?<![\w/])[0-9a-f]{16}(?![\w/])/g, (id) => volumes.find((each) => each.id === id)?.name ?? id);
}
