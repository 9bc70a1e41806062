/** The byte range [from, to) within a block. `of` is the size of the whole block. */
export type ByteRange = { readonly from: number; readonly to: number; readonly of: number };
