/**
 * Parses XML documents from clients, and writes XML documents. The parser refuses a DOCTYPE, and limits the depth, the
 * number of elements and the length of their texts. The caller must limit the size.
 */
import { SaxesParser } from 'saxes';
import { type Computation, computeAtOnce } from '../../base/async/computation.ts';
import { computeInSteps } from '../../base/async/steps.ts';
import { buildXmlTree } from '../../base/text/xml-tree.ts';
import { s3Error } from './errors.ts';

export class XmlElement {
  readonly name: string;
  readonly children: XmlElement[] = [];
  text = '';

  constructor(name: string) {
    this.name = name;
  }

  /** The text of the child with this name; undefined if there is none. Throws if there are several. */
  textOf(name: string): string | undefined {
    return this.child(name)?.text;
  }

  /** Returns the child with this name, or undefined if there is none. Throws if there are several. */
  child(name: string): XmlElement | undefined {
    const found = this.all(name);
    if (found.length > 1) throw s3Error('MalformedXML', `<${name}> must appear only once in <${this.name}>`);
    return found[0];
  }

  all(name: string): readonly XmlElement[] {
    return this.children.filter((child) => child.name === name);
  }

  /** Throws if there are children with other names, because unknown settings must not be ignored. */
  expectOnly(...names: readonly string[]): void {
    const other = this.children.find((child) => !names.includes(child.name));
    if (other !== undefined) throw s3Error('NotImplemented', `<${other.name}> in <${this.name}> is not supported`);
  }
}

const maxDepth = 8;
const maxElements = 100_000;
/** Replies and errors quote these texts, and escaping can make them six times as long. */
const maxTextLength = 4096;
const bytesPerYield = 4096;
const yieldsPerFlattening = 64;

const refusals = {
  malformed: (error: Error) => {
    throw error;
  },
  doctype: () => {
    throw s3Error('MalformedXML', 'The XML must not contain a DOCTYPE');
  },
  tooLarge: () => {
    throw s3Error('MalformedXML', 'The XML is nested too deeply or has too many elements');
  },
};

/** Parses UTF-8 text. `root` is the expected name of the root element. */
export function readXml(pieces: readonly Uint8Array[], root: string): Promise<XmlElement> {
  return computeInSteps(parsingXml(pieces, root));
}

/** Works like `readXml` without pauses, so the text must not be much larger than 64 KiB. */
export function readShortXml(pieces: readonly Uint8Array[], root: string): XmlElement {
  return computeAtOnce(parsingXml(pieces, root));
}

export function* parsingXml(pieces: readonly Uint8Array[], root: string): Computation<XmlElement> {
  const parser = new SaxesParser();
  const top = new XmlElement('');
  buildXmlTree(parser, top, (name) => new XmlElement(name), { maxDepth, maxElements, ...refusals });
  try {
    const decoder = new TextDecoder('utf-8', { fatal: true });
    let yields = 0;
    for (const piece of pieces) {
      for (let at = 0; at < piece.byteLength; at += bytesPerYield) {
        parser.write(decoder.decode(piece.subarray(at, at + bytesPerYield), { stream: true }));
        if (++yields % yieldsPerFlattening === 0) flattenPendingText(parser);
        yield;
      }
    }
    parser.write(decoder.decode()).close();
  } catch (cause) {
    throw s3Error('MalformedXML', `The XML is not well-formed: ${(cause as Error).message}`);
  }
  const [document] = top.children;
  if (document?.name !== root) throw s3Error('MalformedXML', `The document must be a <${root}>`);
  limitTexts(document, true);
  return document;
}

/** White space between elements may have any length. */
function limitTexts(element: XmlElement, isRoot = false): void {
  const { name, text, children } = element;
  for (const child of children) limitTexts(child);
  if (text.length <= maxTextLength) return;
  if ((!isRoot && children.length === 0) || text.trim() !== '')
    throw s3Error('MalformedXML', `The text of <${name}> has more than ${maxTextLength} characters`);
  element.text = '';
}

/**
 * The parser appends each character reference to a private string, which V8 keeps as a chain of up to a million
 * objects. Collecting garbage then stops the thread for 20 ms at a time. Measuring the string makes V8 join the chain.
 */
function flattenPendingText(parser: SaxesParser): void {
  Buffer.byteLength(String(Reflect.get(parser, 'text')));
}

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
