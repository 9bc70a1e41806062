import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { ByteWriter } from '../../base/streams/byte-stream.ts';
import type { BlockName } from '../../contracts/storage/block-name.ts';
import {
  blockRefField,
  bytesField,
  cachedField,
  decodeOnce,
  defineRecord,
  enumField,
  flagField,
  floatField,
  idField,
  listField,
  optional,
  required,
  textField,
  textMapField,
  uintField,
} from './codec.ts';

const fields = {
  id: required(1, idField()),
  text: required(2, textField),
  number: required(3, uintField),
  flag: required(4, flagField),
  float: required(5, floatField),
  word: required(6, enumField(['first', 'second'])),
  list: required(7, listField(uintField)),
  map: required(8, textMapField),
  blocks: required(9, listField(blockRefField)),
  bytes: optional(200, bytesField),
};

const codec = defineRecord('test', 3, fields);

const hexOf = (bytes: number) =>
  fc.uint8Array({ minLength: bytes, maxLength: bytes }).map((value) => Buffer.from(value).toString('hex'));

const records = fc.record(
  {
    id: hexOf(8),
    text: fc.string({ unit: 'grapheme' }),
    number: fc.nat(Number.MAX_SAFE_INTEGER),
    flag: fc.boolean(),
    float: fc.double({ noNaN: true }),
    word: fc.constantFrom('first' as const, 'second' as const),
    list: fc.array(fc.nat(2 ** 40)),
    map: fc.dictionary(fc.string(), fc.string(), { noNullPrototype: true }).map((map) => ({ ...map })),
    blocks: fc.array(fc.record({ name: hexOf(33).map((name) => name as BlockName), bytes: fc.nat(2 ** 40) })),
    bytes: fc.uint8Array(),
  },
  { requiredKeys: ['id', 'text', 'number', 'flag', 'float', 'word', 'list', 'map', 'blocks'] },
);

const some = {
  id: '0011223344556677',
  text: 'a',
  number: 1,
  flag: true,
  float: 1,
  word: 'first',
  list: [],
  map: {},
  blocks: [],
} as const;

describe('a record', () => {
  test('can be decoded again', async () => {
    await fc.assert(
      fc.property(records, (record) => {
        fc.pre(!Object.hasOwn(record.map, '__proto__'));
        expect(codec.decode(codec.encode(record))).toEqual(record);
      }),
    );
  });

  test.each([
    { number: 2 ** 53 },
    { list: [2 ** 63] },
    { list: [2 ** 1023] },
    { blocks: [{ name: '00'.repeat(33), bytes: -1 }] },
    { blocks: [{ name: '00', bytes: 1 }] },
    { word: 'third' },
    { text: undefined },
  ])('with %j is not encoded, because it could not be decoded', (change) => {
    expect(() => codec.encode({ ...some, ...change } as never)).toThrow(expect.objectContaining({ code: 'bug' }));
  });

  test('has 0 in place of a negative number', () => {
    expect(codec.decode(codec.encode({ ...some, number: -1 })).number).toBe(0);
  });

  test('keeps unknown fields and writes them back', async () => {
    const newer = defineRecord('test', 3, { ...fields, added: optional(201, textField) });
    await fc.assert(
      fc.property(records, fc.string(), (record, added) => {
        const old = codec.decode(newer.encode({ ...record, added }));
        expect(old.unknownFields).toHaveLength(1);
        expect(newer.decode(codec.encode({ ...old, number: 7 }))).toEqual({ ...record, number: 7, added });
      }),
    );
  });

  test('can be decoded in part, even if other fields are missing or damaged', async () => {
    const part = codec.only('number', 'text', 'bytes');
    await fc.assert(
      fc.property(records, (record) => {
        const { number, text, bytes } = record;
        const some = bytes === undefined ? { number, text } : { number, text, bytes };
        expect(part.decode(codec.encode(record))).toEqual(some);
      }),
    );
    const other = new ByteWriter().byte(3).varint(2).block(Uint8Array.of(97)).varint(6).block(Uint8Array.of(9));
    expect(part.decode(other.varint(3).block(Uint8Array.of(5)).finish())).toEqual({ number: 5, text: 'a' });
  });

  test('cannot be decoded in part if a selected field is missing or the record is cut off', () => {
    const part = codec.only('number', 'text');
    const damaged = expect.objectContaining({ code: 'format.damaged' });
    const textOnly = new ByteWriter().byte(3).varint(2).block(Uint8Array.of(97));
    expect(() => part.decode(textOnly.finish())).toThrow(damaged);
    const whole = textOnly.varint(3).block(Uint8Array.of(5));
    expect(part.decode(whole.finish())).toEqual({ number: 5, text: 'a' });
    expect(() => part.decode(whole.varint(9).varint(100).byte(0).finish())).toThrow(damaged);
    expect(() => defineRecord('test', 2, fields).only('text').decode(codec.encode(some))).toThrow(
      expect.objectContaining({ code: 'format.unknown_version' }),
    );
  });

  test('of a newer version is rejected, of an older one accepted', () => {
    const bytes = codec.encode(some);
    expect(() => defineRecord('test', 2, fields).decode(bytes)).toThrow(
      expect.objectContaining({ code: 'format.unknown_version' }),
    );
    expect(defineRecord('test', 4, fields).decode(bytes)).toEqual(some);
  });

  test('without a required field is damaged', () => {
    const { text: _, ...others } = fields;
    const bytes = defineRecord('test', 3, others).encode(some);
    expect(() => codec.decode(bytes)).toThrow(expect.objectContaining({ code: 'format.damaged' }));
  });

  test('that is cut off anywhere is reported as damaged', async () => {
    await fc.assert(
      fc.property(records, fc.nat(), (record, cut) => {
        const bytes = codec.encode(record);
        const part = bytes.subarray(0, cut % bytes.byteLength);
        const { bytes: _, ...whole } = record;
        try {
          expect(codec.decode(part)).toEqual(whole); // cut off exactly before the optional last field
        } catch (error) {
          if (!(error instanceof Error) || !('code' in error)) throw error;
          expect(error.code).toBe('format.damaged');
        }
      }),
    );
  });

  test('with invalid UTF-8 is damaged, with an unknown word it is of a newer version', () => {
    const text = new ByteWriter().byte(3).varint(2).block(Uint8Array.of(0xff)).finish();
    expect(() => codec.decode(text)).toThrow(expect.objectContaining({ code: 'format.damaged' }));
    const word = new ByteWriter().byte(3).varint(6).block(Uint8Array.of(2)).finish();
    expect(() => codec.decode(word)).toThrow(expect.objectContaining({ code: 'format.unknown_version' }));
  });
});

describe('decodeOnce', () => {
  const codec = decodeOnce(defineRecord('test', 1, { text: required(1, textField) }));

  test('the same byte array is decoded once, another one again', () => {
    const bytes = codec.encode({ text: 'a' });
    expect(codec.decode(bytes)).toBe(codec.decode(bytes));
    expect(codec.decode(bytes)).toEqual({ text: 'a' });
    expect(codec.decode(bytes.slice())).not.toBe(codec.decode(bytes));
    expect(codec.decode(codec.encode({ text: 'b' }))).toEqual({ text: 'b' });
  });

  test('damaged bytes are rejected every time', () => {
    const cut = codec.encode({ text: 'a' }).subarray(0, 2);
    for (const _ of [1, 2])
      expect(() => codec.decode(cut)).toThrow(expect.objectContaining({ code: 'format.damaged' }));
  });
});

test('a cached field shares its recent values, and is not misled by a buffer that is used again', () => {
  const codec = defineRecord('test', 1, { texts: required(1, cachedField(listField(textField), 2)) });
  const read = (...texts: string[]) => codec.decode(codec.encode({ texts })).texts;
  const buffer = Buffer.from(codec.encode({ texts: ['a'] }));
  const first = codec.decode(buffer).texts;
  buffer.set(codec.encode({ texts: ['b'] }));
  expect(codec.decode(buffer).texts).toEqual(['b']);
  expect(read('a')).toBe(first);
  expect(codec.encode({ texts: first })).toEqual(codec.encode({ texts: ['a'] }));
  expect(read('c')).toEqual(['c']);
  expect(read('a')).not.toBe(first);
});
