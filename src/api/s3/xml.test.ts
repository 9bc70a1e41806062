import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../base/bytes.ts';
import { escapeXml, writeXml } from '../../contracts/s3/write-xml.ts';
import { toFailure } from './errors.ts';
import { readShortXml } from './xml.ts';

function read(text: string, root = 'R') {
  return readShortXml([utf8(text)], root);
}

function refusal(text: string): string {
  try {
    read(text);
    return 'accepted';
  } catch (error) {
    return toFailure(error).code;
  }
}

/** Characters that XML 1.0 allows. */
const text = fc.string({ unit: 'grapheme', maxLength: 40 });

test('written text can be read back, including line breaks', async () => {
  await fc.assert(
    fc.property(text, (value) => {
      const original = `${value}\r\n\t<&>"'`;
      expect(
        read(writeXml('R', { A: { B: original } }))
          .all('A')[0]
          ?.textOf('B'),
      ).toBe(original);
    }),
  );
});

test('data becomes elements in order: lists repeat, undefined is left out', () => {
  const written = writeXml('R', { A: 1, B: undefined, C: ['x', { D: true }], E: {} });
  expect(written).toContain('"><A>1</A><C>x</C><C><D>true</D></C><E></E></R>');
});

test('elements with different names can alternate, and attributes are escaped', () => {
  expect(writeXml('R', [{ A: 1 }, { B: 2 }, { A: 3 }])).toContain('"><A>1</A><B>2</B><A>3</A></R>');
  expect(writeXml('R', { A: { '@x:y': '<"&', B: 1 } })).toContain('"><A x:y="&lt;&quot;&amp;"><B>1</B></A></R>');
});

test.each([
  ['\0', '&#x0;'],
  ['\x01', '&#x1;'],
  ['\r', '&#xD;'],
  ['\x7f\x85', '&#x7F;&#x85;'],
  ['\uffff', '&#xFFFF;'],
  ['🐳', '🐳'],
])('%j is written as %s', (value, written) => {
  expect(escapeXml(value)).toBe(written);
});

describe('reading', () => {
  test('text may be split inside a character, and may use CDATA and references', () => {
    const bytes = utf8('<R><A>é<![CDATA[<b>]]>&amp;&#x41;</A></R>');
    const pieces = Array.from(bytes, (byte) => Uint8Array.of(byte));
    expect(readShortXml(pieces, 'R').textOf('A')).toBe('é<b>&A');
  });

  test('namespaces and an encoding declaration are ignored', () => {
    expect(read('<?xml version="1.0" encoding="UTF-8"?><R xmlns="urn:x"><A>1</A></R>').textOf('A')).toBe('1');
  });

  test.each([
    ['nothing', ''],
    ['no XML', 'hello'],
    ['another root', '<Q/>'],
    ['an unclosed element', '<R><A></R>'],
    ['two roots', '<R/><R/>'],
    ['a DOCTYPE', '<!DOCTYPE R><R/>'],
    ['entities of its own', '<!DOCTYPE R [<!ENTITY a "b">]><R>&a;</R>'],
    ['an unknown entity', '<R>&a;</R>'],
    ['an external entity', '<!DOCTYPE R [<!ENTITY a SYSTEM "file:///etc/passwd">]><R>&a;</R>'],
    ['100,000 nested elements', '<a>'.repeat(100_000)],
    ['too many elements', `<R>${'<a/>'.repeat(100_001)}</R>`],
    ['a control character by reference', '<R>&#1;</R>'],
  ])('%s is refused', (_, document) => {
    expect(refusal(document)).toBe('MalformedXML');
  });

  test('invalid UTF-8 is refused', () => {
    expect(() => readShortXml([utf8('<R>'), Uint8Array.of(0xff), utf8('</R>')], 'R')).toThrow();
    expect(() => readShortXml([utf8('<R></R>'), Uint8Array.of(0xc3)], 'R')).toThrow();
  });

  test('a million references are parsed quickly', () => {
    expect(read(`<R>${'&#32;'.repeat(1_000_000)}<A>&lt;</A></R>`).textOf('A')).toBe('<');
  });

  test('repeated and unknown elements are refused by name', () => {
    const element = read('<R><A/><A/><B/></R>');
    expect(() => element.textOf('A')).toThrow('must appear only once');
    expect(() => element.expectOnly('A')).toThrow('<B> in <R> is not supported');
    expect(element.textOf('C')).toBeUndefined();
  });
});
