/**
 * An immutable map in key order: an AVL tree whose updates copy the path to the root. Keeping a snapshot, a staged
 * batch or the state before a crash costs one reference. Keys are latin1 strings of the bytes, so that string order is
 * byte order.
 */

export type OrderedMap<T> = Node<T> | undefined;

type Pair<T> = { readonly key: string; readonly value: T };

type Node<T> = Pair<T> & {
  readonly left: OrderedMap<T>;
  readonly right: OrderedMap<T>;
  readonly height: number;
};

export type Bounds = { readonly from: string; readonly to: string | undefined };

export function find<T>(map: OrderedMap<T>, key: string): T | undefined {
  let node = map;
  while (node !== undefined && node.key !== key) node = key < node.key ? node.left : node.right;
  return node?.value;
}

export function insert<T>(map: OrderedMap<T>, key: string, value: T): OrderedMap<T> {
  if (map === undefined) return join({ key, value }, undefined, undefined);
  if (key === map.key) return join({ key, value }, map.left, map.right);
  if (key < map.key) return balance(map, insert(map.left, key, value), map.right);
  return balance(map, map.left, insert(map.right, key, value));
}

/** Returns the same map if the key is absent. */
export function remove<T>(map: OrderedMap<T>, key: string): OrderedMap<T> {
  if (map === undefined) return undefined;
  if (key < map.key) return withLeft(map, remove(map.left, key));
  if (key > map.key) return withRight(map, remove(map.right, key));
  if (map.left === undefined) return map.right;
  if (map.right === undefined) return map.left;
  const next = first(map.right);
  return balance(next, map.left, remove(map.right, next.key));
}

/** Values of keys in [from, to), ascending. */
export function* ascend<T>(map: OrderedMap<T>, { from, to }: Bounds): Generator<T> {
  // The stack holds the nodes that come after the subtree of `node`. Recursion would create a generator for each node.
  const stack: Node<T>[] = [];
  for (let node = map; ;) {
    for (; node !== undefined; node = node.key < from ? node.right : node.left) if (node.key >= from) stack.push(node);
    const next = stack.pop();
    if (next === undefined || (to !== undefined && next.key >= to)) return;
    yield next.value;
    node = next.right;
  }
}

function first<T>(node: Node<T>): Node<T> {
  return node.left === undefined ? node : first(node.left);
}

function withLeft<T>(node: Node<T>, left: OrderedMap<T>): Node<T> {
  return left === node.left ? node : balance(node, left, node.right);
}

function withRight<T>(node: Node<T>, right: OrderedMap<T>): Node<T> {
  return right === node.right ? node : balance(node, node.left, right);
}

/** Joins the key and value of `of` with two trees whose heights differ by at most two. */
function balance<T>(of: Node<T>, left: OrderedMap<T>, right: OrderedMap<T>): Node<T> {
  const lean = height(left) - height(right);
  if (left !== undefined && lean > 1) return rotateRight(of, left, right);
  if (right !== undefined && lean < -1) return rotateLeft(of, left, right);
  return join(of, left, right);
}

function rotateRight<T>(of: Node<T>, left: Node<T>, right: OrderedMap<T>): Node<T> {
  const inner = left.right;
  if (inner === undefined || height(left.left) >= inner.height) {
    return join(left, left.left, join(of, inner, right));
  }
  const outer = join(left, left.left, inner.left);
  return join(inner, outer, join(of, inner.right, right));
}

function rotateLeft<T>(of: Node<T>, left: OrderedMap<T>, right: Node<T>): Node<T> {
  const inner = right.left;
  if (inner === undefined || height(right.right) >= inner.height) {
    return join(right, join(of, left, inner), right.right);
  }
  const outer = join(right, inner.right, right.right);
  return join(inner, join(of, left, inner.left), outer);
}

function height<T>(map: OrderedMap<T>): number {
  return map?.height ?? 0;
}

function join<T>({ key, value }: Pair<T>, left: OrderedMap<T>, right: OrderedMap<T>): Node<T> {
  return { key, value, left, right, height: Math.max(height(left), height(right)) + 1 };
}
