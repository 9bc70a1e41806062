/** Shows a message of the server as text, with the parts in backticks as code. */
export function Prose({ children }: { readonly children: string }) {
  return [...children.matchAll(/`([^`]+)`|[^`]+|`/g)].map(({ 0: text, 1: code, index: offset }) =>
    code === undefined ? (
      text
    ) : (
      <code key={offset} className="inline-code">
        {code}
      </code>
    ),
  );
}

/** Makes a sentence of an error's message or hint, which may lack the capital letter and the period. */
export function sentence(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1) + (/[.!?]$/.test(text) ? '' : '.');
}
