import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempDisposableSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { packTar, readTar, type TarFile, tarEnd, tarHeader, tarMembers } from './tar.ts';

const pack = (...files: TarFile[]) => Buffer.concat(packTar(files));
const file = (name: string, text = name): TarFile => ({ name, bytes: Buffer.from(text) });
const longName = `${'folder-ü/'.repeat(15)}file`;

test('any names, contents and records are read as they were written', async () => {
  const text = fc.string({ unit: 'binary', minLength: 1, maxLength: 150 }).filter((each) => !each.includes('\0'));
  const pax = fc.option(fc.dictionary(fc.constantFrom('a.b', 'c'), text, { minKeys: 1 }), { nil: undefined });
  const bytes = fc.nat(1100).map((size) => Buffer.alloc(size, size));
  const files = fc.tuple(text, bytes, pax).map(([name, bytes, pax]) => ({ name, bytes, ...(pax && { pax }) }));
  await fc.assert(
    fc.property(fc.array(files), (all) => {
      expect(readTar(pack(...all))).toEqual(all.map((each) => ({ ...each, type: 'file' })));
    }),
  );
});

test('the length of a record is right where it gains a digit', () => {
  for (let length = 0; length < 1010; length++) {
    const pax = { k: 'v'.repeat(length) };
    expect(readTar(pack({ ...file('a'), pax }))[0]?.pax).toEqual(pax);
  }
});

test('tar unpacks our archives', () => {
  const input = pack(file('a'), file(longName), file('empty', ''));
  expect(execFileSync('tar', ['-xOf', '-'], { input }).toString()).toBe(`a${longName}`);
});

test('a size of 8 GiB or more is in an extended header', () => {
  expect(Buffer.from(tarHeader({ name: 'a', size: 2 ** 33, modifiedAtMs: 0 })).toString()).toContain(
    '19 size=8589934592\n',
  );
});

test.each([[[]], [['--format=ustar']], [['--format=pax']]])('the archives of tar %s are read', (format) => {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'copyset-tar-'));
  mkdirSync(join(folder.path, longName, '..'), { recursive: true });
  writeFileSync(join(folder.path, longName), 'content');
  mkdirSync(join(folder.path, 'empty'));
  symlinkSync('empty', join(folder.path, 'link'));
  const archive = execFileSync('tar', [...format, '-cf', '-', '-C', folder.path, longName, 'empty', 'link']);
  expect(readTar(archive).map(({ name, type, bytes }) => [name, type, String(bytes)])).toEqual([
    [longName, 'file', 'content'],
    ['empty/', 'directory', ''],
    ['link', 'link', ''],
  ]);
});

test('an archive that is cut anywhere is refused', () => {
  const archive = pack(file('a'), file(longName));
  for (let bytes = 0; bytes < archive.byteLength; bytes += 128)
    expect(() => readTar(archive.subarray(0, bytes))).toThrow('cut off');
});

test('an archive may lack its end on request, but not a part of a member', () => {
  const open = pack(file('a'), file(longName)).subarray(0, -tarEnd.byteLength);
  expect([...tarMembers(open, { mayLackEnd: true })]).toHaveLength(2);
  for (const missing of [1, 512, 1024])
    expect(() => [...tarMembers(open.subarray(0, -missing), { mayLackEnd: true })]).toThrow('cut off');
});

test.each<[string, Buffer]>([
  ['no valid header', pack(file('a')).fill('b', 0, 1)],
  ['data follows its end', Buffer.concat([pack(file('a')), pack(file('b'))])],
  ['an extended header is invalid', pack(file(longName)).fill('9', 512, 513)],
  ['path is not valid UTF-8', pack(file(longName)).fill(0xff, 530, 531)],
  ['a size is invalid', pack({ ...file('a'), pax: { size: '-512' } })],
  ['exceed 64 KiB', pack({ ...file('a'), pax: { comment: 'x'.repeat(70_000) } })],
])('an archive is refused with "%s"', (problem, archive) => {
  expect(() => readTar(archive)).toThrow(problem);
});
