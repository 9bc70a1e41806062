/** How a read names a part of an object. These types are part of the contract in store.ts. */

/** A requested byte range. `first` and `last` are inclusive. `resolveRange` clips the range to the object's size. */
export type RangeRequest =
  | { readonly kind: 'from'; readonly first: number; readonly last: number | undefined }
  | { readonly kind: 'suffix'; readonly bytes: number };

/** A range, or one part of a multipart object (any other object has only part 1). */
export type ReadRange = RangeRequest | { readonly kind: 'part'; readonly number: number };
