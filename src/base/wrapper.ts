/**
 * The type of a wrapper around the contract `T`. It must name every member, even an optional one, so that a new method
 * does not compile until each wrapper guards it or says why it may pass. `npm run check` rejects a spread in a wrapper.
 * The type of an optional member must include `undefined`.
 */
export type Wrapper<T> = { readonly [Name in keyof Required<T>]: T[Name] };
