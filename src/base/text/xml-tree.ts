/** Builds a tree from an untrusted XML document, with limits that are checked while parsing. */
import type { SaxesParser } from 'saxes';

export type XmlTree<E> = { readonly children: E[]; text: string };

/** An attribute counts as an element. */
export type XmlBounds = { readonly maxDepth: number; readonly maxElements: number };

/** Callbacks for invalid documents. Each callback throws the error that the caller's protocol requires. */
export type XmlErrorHandlers = {
  readonly malformed: (error: Error) => never;
  readonly doctype: () => never;
  readonly tooLarge: () => never;
};

/** Adds the parsed elements as descendants of `top`. The text and CDATA sections of an element are concatenated. */
export function buildXmlTree<E extends XmlTree<E>>(
  parser: SaxesParser,
  top: E,
  createElement: (name: string) => E,
  { maxDepth, maxElements, malformed, doctype, tooLarge }: XmlBounds & XmlErrorHandlers,
): void {
  const open = [top];
  let elements = 0;
  parser.on('error', malformed);
  parser.on('doctype', doctype);
  parser.on('attribute', () => {
    if (++elements > maxElements) tooLarge();
  });
  parser.on('opentag', ({ name }) => {
    if (open.length > maxDepth || ++elements > maxElements) tooLarge();
    const element = createElement(name);
    open.at(-1)?.children.push(element);
    open.push(element);
  });
  const text = (more: string) => {
    const element = open.at(-1);
    if (element !== undefined) element.text += more;
  };
  parser.on('text', text);
  parser.on('cdata', text);
  parser.on('closetag', () => void open.pop());
}
