/** The size thresholds that decide how a block is cached and sent. */
import { KiB, MiB } from '../../../base/units.ts';

/** Blocks up to this size are kept in the memory cache. */
export const maxCachedBytes = MiB;
/** Blocks of at least this size are sent directly from the page cache if possible. */
export const minFileRangeBytes = 64 * KiB;
/** A download is sent in slices of this size, which stay in the CPU's cache from reading to sending. */
export const maxSliceBytes = 256 * KiB;
/** The size of slices while memory is short. Nothing smaller can be verified. */
export const minSliceBytes = 64 * KiB;
/** While memory is short, a slow client loses larger pieces, and gets ranges of this size. */
export const smallRangeBytes = 512 * KiB;
