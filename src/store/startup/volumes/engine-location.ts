/** The result of resolving a volume's URL: a location in a storage engine, with an open client for that engine. */

export type Place = { readonly client: { close(): void } };

export type Located<P extends Place> = { readonly place: P; readonly capacityBytes: number };
