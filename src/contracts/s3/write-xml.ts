/** Writes the XML documents of S3. */

/**
 * The content of an element. Child elements are written in the order of their fields. `undefined` omits an element, and
 * a list repeats it. A name that starts with `@` is an attribute.
 */
type XmlValue = string | number | boolean | undefined | WrittenXml | XmlFields | readonly (string | XmlFields)[];
export type XmlFields = { readonly [name: string]: XmlValue };

/** Complete elements as text, which is inserted unchanged. The name of its field is not used. */
export class WrittenXml {
  readonly texts: Iterable<string>;

  constructor(texts: Iterable<string>) {
    this.texts = texts;
  }
}

export const declaration = '<?xml version="1.0" encoding="UTF-8"?>\n';
const s3NameSpace = 'http://s3.amazonaws.com/doc/2006-03-01/';

/** Writes a document with a namespace. Pass a list as `content` to interleave elements with different names. */
export function writeXml(
  root: string,
  content: XmlFields | readonly XmlFields[] | string,
  nameSpace = s3NameSpace,
): string {
  const inside = typeof content === 'string' ? escapeXml(content) : [content].flat().map(elements).join('');
  return `${declaration}<${root} xmlns="${nameSpace}">${inside}</${root}>`;
}

/** Works like `writeXml`, but yields the text in pieces: one for each child of the root. */
export function* xmlPieces(root: string, content: XmlFields | readonly XmlFields[]): Generator<string> {
  yield `${declaration}<${root} xmlns="${s3NameSpace}">`;
  for (const fields of [content].flat()) {
    for (const [name, value] of Object.entries(fields)) {
      if (value instanceof WrittenXml) yield* value.texts;
      else for (const each of isList(value) ? value : [value]) yield element(name, each);
    }
  }
  yield `</${root}>`;
}

/** Writes an error document, which has no namespace. */
export function writeErrorXml(fields: XmlFields): string {
  return `${declaration}<Error>${elements(fields)}</Error>`;
}

/** Writes child elements. This function must be fast, because listings call it for every key. */
export function elements(fields: XmlFields): string {
  let text = '';
  for (const name in fields) if (!isAttribute(name)) text += element(name, fields[name]);
  return text;
}

function element(name: string, value: XmlValue): string {
  if (value === undefined) return '';
  if (typeof value === 'string') return `<${name}>${escapeXml(value)}</${name}>`;
  if (typeof value !== 'object') return `<${name}>${value}</${name}>`;
  if (value instanceof WrittenXml) return [...value.texts].join('');
  if (!isList(value)) return `<${name}${attributes(value)}>${elements(value)}</${name}>`;
  let text = '';
  for (const each of value) text += element(name, each);
  return text;
}

function attributes(fields: XmlFields): string {
  let text = '';
  for (const name in fields) {
    if (!isAttribute(name)) continue;
    const value = fields[name];
    text += ` ${name.slice(1)}="${escapeXml(typeof value === 'string' ? value : '')}"`;
  }
  return text;
}

function isAttribute(name: string): boolean {
  return name.charCodeAt(0) === atSign;
}

const atSign = 0x40;

function isList(value: XmlValue): value is readonly (string | XmlFields)[] {
  return Array.isArray(value);
}

/**
 * Escapes text for XML. Carriage returns and characters that XML 1.0 does not allow become character references, as in
 * S3. Clients with a strict parser should use encoding-type=url.
 */
export function escapeXml(text: string): string {
  let written = '';
  let from = 0;
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (!isSpecial(code)) continue;
    const character = text[at] as string;
    written += text.slice(from, at) + (named[character] ?? reference(code));
    from = at + 1;
  }
  return from === 0 ? text : written + text.slice(from);
}

/** Whether a character must be escaped: markup, quotes, control characters and characters that XML does not allow. */
function isSpecial(code: number): boolean {
  if (code < 0x40)
    return code < 0x20 || code === 0x26 || code === 0x3c || code === 0x3e || code === 0x22 || code === 0x27;
  return (code >= 0x7f && code < 0xa0) || code >= 0xfffe;
}

const named: Readonly<Record<string, string>> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&quot;',
  "'": '&#39;',
};

function reference(code: number): string {
  return `&#x${code.toString(16).toUpperCase()};`;
}
