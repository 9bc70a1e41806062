/** Writes a file like that of `mc admin cluster iam export`, for tests that have no MinIO. */
import { writeFile } from 'node:fs/promises';
import { crc32 } from 'node:zlib';

const empty = { policies: {}, users: {}, groups: {}, svcaccts: {}, user_mappings: {}, group_mappings: {} };

export async function writeIamExport(path: string, files: Partial<Record<keyof typeof empty, object>>): Promise<void> {
  let [entries, directory] = [Buffer.alloc(0), Buffer.alloc(0)];
  for (const [field, content] of Object.entries({ ...empty, ...files })) {
    const [name, data] = [Buffer.from(`iam-assets/${field}.json`), Buffer.from(JSON.stringify(content))];
    const shared = [words(20, 0, 0, crc32(data), data.length, data.length).subarray(2), words(name.length)];
    const place = [Buffer.alloc(10), words(entries.length)];
    directory = Buffer.concat([directory, Buffer.from('PK\x01\x02\0\0'), ...shared, ...place, name]);
    entries = Buffer.concat([entries, Buffer.from('PK\x03\x04'), ...shared, name, data]);
  }
  const count = Object.keys(empty).length;
  const end = [Buffer.from('PK\x05\x06'), words(0, count * 0x10001, directory.length, entries.length), Buffer.alloc(2)];
  await writeFile(path, Buffer.concat([entries, directory, ...end]));
}

function words(...values: readonly number[]): Buffer {
  return Buffer.from(Uint32Array.from(values).buffer);
}
