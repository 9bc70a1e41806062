import { printCount, printLine } from '../../../src/clients/terminal/print.ts';

/** `count` is the number of all keys, of which `keys` may be only the first. */
type Props = { readonly label: string; readonly keys: readonly string[]; readonly count: number };

const maxShown = 1000;

export function KeyList({ label, keys, count }: Props) {
  const shown = keys.slice(0, maxShown).map(printLine);
  const rest = count > shown.length ? [`and ${printCount(count - shown.length)} more`] : [];
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: A keyboard can scroll only what has the focus.
    <section className="preview key-list" aria-label={label} tabIndex={0}>
      <pre>{[...shown, ...rest].join('\n')}</pre>
    </section>
  );
}
