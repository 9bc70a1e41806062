/** A running hash. It is not in hash.ts, because the package's public types must not need those of Node.js. */
export type Hasher = { update(bytes: Uint8Array): void; digest(): Uint8Array };
