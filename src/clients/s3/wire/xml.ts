/** Parses XML responses of untrusted endpoints and writes request documents. */
import { SaxesParser } from 'saxes';
import { fromUtf8, utf8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { buildXmlTree } from '../../../base/text/xml-tree.ts';

export type XmlNode = { readonly name: string; readonly children: XmlNode[]; text: string };

/** The number of elements needs no limit of its own, because the size of the response is limited. */
const bounds = { maxDepth: 16, maxElements: Number.POSITIVE_INFINITY };

/** Returns the root element. Throws `not_serving` if the document is not valid. */
export function parseXml(bytes: Uint8Array): XmlNode {
  const top: XmlNode = { name: '', children: [], text: '' };
  const parser = new SaxesParser();
  buildXmlTree(parser, top, (name): XmlNode => ({ name, children: [], text: '' }), { ...bounds, ...xmlErrors });
  const text = fromUtf8(bytes);
  if (text === undefined) throw invalidDocument('is not valid UTF-8');
  parser.write(text).close();
  const [root] = top.children;
  if (root === undefined) throw new CopysetError('not_serving', 'the endpoint returned an empty document');
  return root;
}

function invalidDocument(problem: string): CopysetError {
  return new CopysetError('not_serving', `the endpoint returned a document that ${problem}`);
}

const xmlErrors = {
  malformed: () => {
    throw invalidDocument('is not valid XML');
  },
  doctype: () => {
    throw invalidDocument('has a DOCTYPE');
  },
  tooLarge: () => {
    throw invalidDocument('is nested too deeply');
  },
};

export function childrenOf(node: XmlNode, name: string): readonly XmlNode[] {
  return node.children.filter((child) => child.name === name);
}

export function findText(node: XmlNode, name: string): string | undefined {
  return node.children.find((child) => child.name === name)?.text;
}

/** Throws `not_serving` if the element is missing. */
export function textOf(node: XmlNode, name: string): string {
  const text = findText(node, name);
  if (text !== undefined) return text;
  throw new CopysetError('not_serving', `the endpoint returned a <${node.name}> without <${name}>`);
}

/** Whether XML 1.0 can represent the text. Some characters are not allowed even when escaped. */
export function fitsXml(text: string): boolean {
  return !/[^\t\n\r\u0020-\ud7ff\ue000-\ufffd\u{10000}-\u{10ffff}]/u.test(text);
}

/** Escapes text for XML, including the white space that parsers would otherwise normalize. */
export function escapeXml(text: string): string {
  return text.replace(/[&<>"\t\r\n]/g, (character) => `&#${character.charCodeAt(0)};`);
}

/** `content` must be valid XML already. */
export function requestDocument(root: string, content: string): Uint8Array {
  return utf8(`<${root} xmlns="http://s3.amazonaws.com/doc/2006-03-01/">${content}</${root}>`);
}
