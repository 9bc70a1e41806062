/**
 * Expected and actual responses have the same type, so that they can be compared value by value. Ids and opaque ETags
 * are created by the server: the first time one is expected, it is recorded, and from then on it must be the same and
 * different from all others.
 */
import { isDeepStrictEqual } from 'node:util';

/** A value that the server creates, with the model's name for it. */
export class ServerValue {
  readonly name: string;
  readonly form: RegExp;

  constructor(name: string, form: RegExp) {
    this.name = name;
    this.form = form;
  }
}

type Leaf = string | number | boolean | undefined | ServerValue;
export type Tree = Leaf | readonly Tree[] | { readonly [name: string]: Tree };

export type Answer = {
  readonly status: number;
  readonly code?: string | undefined;
  readonly headers: { readonly [name: string]: Tree };
  /** SHA-256 of the object's content. */
  readonly body?: string | undefined;
  /** The content of an XML document, as read-response.ts returns it. */
  readonly document?: Tree;
};

export class ServerValues {
  readonly #values = new Map<string, string>();
  readonly #names = new Map<string, string>();

  /** The value to send in a request. */
  valueOf(expected: ServerValue | string): string {
    if (typeof expected === 'string') return expected;
    const value = this.#values.get(expected.name);
    if (value === undefined) throw new Error(`${expected.name} was never told by the server`);
    return value;
  }

  nameOf(value: string): string | undefined {
    return this.#names.get(value);
  }

  /** Returns the first difference and its position, and records new values of the server. */
  difference(expected: Tree, seen: Tree, where = ''): string | undefined {
    if (expected instanceof ServerValue) return this.#learn(expected, seen, where);
    if (typeof expected === 'object' && typeof seen === 'object' && Array.isArray(expected) === Array.isArray(seen)) {
      const [one, other] = [expected, seen] as { readonly [name: string]: Tree }[];
      const names = new Set([...Object.keys(one ?? {}), ...Object.keys(other ?? {})]);
      return first([...names], (name) => this.difference(one?.[name], other?.[name], `${where}/${name}`));
    }
    if (isDeepStrictEqual(expected, seen)) return undefined;
    return `${where}: expected ${show(expected)}, got ${show(seen)}`;
  }

  #learn({ name, form }: ServerValue, seen: Tree, where: string): string | undefined {
    const known = this.#values.get(name);
    const isRight =
      known === undefined ? typeof seen === 'string' && form.test(seen) && !this.#names.has(seen) : seen === known;
    if (!isRight) {
      const wanted = known ?? `a new value like ${form.source}`;
      return `${where}: expected ${name} (${wanted}), got ${show(seen)}`;
    }
    this.#values.set(name, seen as string);
    this.#names.set(seen as string, name);
    return undefined;
  }
}

function first<T, R>(list: readonly T[], find: (each: T) => R | undefined): R | undefined {
  for (const each of list) {
    const found = find(each);
    if (found !== undefined) return found;
  }
  return undefined;
}

function show(tree: Tree): string {
  return JSON.stringify(tree) ?? 'nothing';
}
