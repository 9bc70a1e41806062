/** Units of size and time. Sizes are in bytes. */
export const KiB = 1024;
export const MiB = 1024 * KiB;
export const GiB = 1024 * MiB;

/** The length of a day in UTC, in milliseconds. */
export const dayMs = 86_400_000;
export const hourMs = 3_600_000;
