import { expect, test } from 'vitest';
import { byteSourceOf, type PooledBuffer } from '../../../base/streams/byte-source.ts';
import { copiesOf } from '../../../base/streams/byte-stages.ts';
import { runForTeam } from '../../../base/teams/current-team.ts';
import { threadTime } from '../../../base/teams/thread-time.ts';
import { KiB } from '../../../base/units.ts';
import { FormReader } from './form-reader.ts';

const type = 'multipart/form-data; boundary=bound';
const part = (name: string, value: string) =>
  `--bound\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n${value}\r\n`;
const formWith = (file: string) =>
  `${part('Key', '--bo')}${part('empty', '')}${part('file', file)}${part('go', '1')}--bound--\r\n`;

/** A released buffer is overwritten, as a pool would do. */
async function* buffersOf(pieces: Iterable<string>): AsyncGenerator<PooledBuffer> {
  for (const piece of pieces) {
    const bytes = Buffer.from(piece, 'latin1');
    yield { bytes, release: () => void bytes.fill(0) };
  }
}

const sourceOf = (pieces: Iterable<string>) => byteSourceOf(buffersOf(pieces));

async function read(pieces: Iterable<string>) {
  const reader = new FormReader(type, sourceOf(pieces));
  const { fields } = await reader.readFields();
  return { fields, file: Buffer.concat(await Array.fromAsync(reader.readFile())).toString('latin1') };
}

test('the work on a form is charged to its team', async () => {
  await runForTeam('browsers', () => read([formWith('file')]));
  const payers: string[] = [];
  threadTime.report((team) => payers.push(team));
  expect(payers).toContain('browsers');
});

test.each(['', '-', '\r\n', '--bouX\r\n--boun\r\r\n-\xff\r', '--bou\r\n\r\n-'])(
  'reads the file %j however it is split',
  async (file) => {
    const body = formWith(file);
    const expected = {
      fields: [
        ['key', '--bo'],
        ['empty', ''],
      ],
      file,
    };
    expect(await read(body.split(''))).toEqual(expected);
    for (let at = body.indexOf('"file"'); at < body.indexOf('name="go"'); at++)
      for (const middle of [0, 3]) {
        const pieces = [body.slice(0, at), body.slice(at, at + middle), body.slice(at + middle)];
        expect({ pieces, ...(await read(pieces)) }).toEqual({ pieces, ...expected });
      }
  },
);

test('refuses a body that ends anywhere before its last boundary', async () => {
  const body = formWith('content');
  for (let end = 0; end < body.length - '\r\n'.length; end++)
    await expect(read([body.slice(0, end)]), `${end}`).rejects.toMatchObject({
      details: { s3: 'MalformedPOSTRequest' },
    });
});

test('reads no further than its consumer, and limits what surrounds the file', async () => {
  let sent = 0;
  function* endless(beginning: string) {
    yield beginning;
    for (sent = 0; ; sent++) yield 'x'.repeat(16 * KiB);
  }
  const reader = new FormReader(type, sourceOf(endless(part('file', ''))));
  await reader.readFields();
  const file = reader.readFile();
  for (let pieces = 0; pieces < 10; pieces++) await file.next();
  expect(sent).toBeLessThan(12);
  for (const beginning of ['', part('key', ''), '--bound\r\nName: ', part('file', '') + part('go', ''), formWith('')]) {
    await expect(read(endless(beginning))).rejects.toThrow(/20 KiB|too much data/);
    expect(sent).toBeLessThan(3);
  }
});

test('has the original body until the file is read', async () => {
  const body = formWith('x'.repeat(30 * KiB));
  const reader = new FormReader(type, sourceOf([body.slice(0, 9), body.slice(9, -9), body.slice(-9)]));
  await reader.readFields();
  const replayed = await Array.fromAsync(copiesOf(reader.original() ?? sourceOf([])), ({ bytes }) =>
    Buffer.from(bytes).toString(),
  );
  expect(replayed.join('')).toBe(body);
});
