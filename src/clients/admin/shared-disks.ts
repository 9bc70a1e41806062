type Located = { readonly id: string; readonly node?: string | undefined; readonly device?: string | undefined };

/** Returns a text that is equal for volumes on one file system. Such volumes share their free space. */
export function diskOf({ id, node = '', device }: Located): string {
  return device === undefined ? id : `${node}/${device}`;
}
