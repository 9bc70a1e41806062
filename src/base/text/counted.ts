/** A number with its noun, for messages: `1 block`, `1,200 blocks`. */
export function counted(count: number, one: string, many = `${one}s`): string {
  return `${count.toLocaleString('en-US')} ${count === 1 ? one : many}`;
}

const maxNamed = 10;

/** Names the first few items and counts the others: `a, b and 3 more`. `total` includes items without a name. */
export function firstNames(names: readonly string[], total = names.length): string {
  const shown = names.slice(0, maxNamed);
  return shown.join(', ') + (total > shown.length ? ` and ${total - shown.length} more` : '');
}
