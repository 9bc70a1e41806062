/**
 * Parses XML documents from clients. The parser refuses a DOCTYPE, and limits the depth, the number of elements and the
 * length of their texts. The caller must limit the size.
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
