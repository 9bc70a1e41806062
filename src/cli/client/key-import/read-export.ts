/** Reads the ZIP file that `mc admin cluster iam export` writes. No message quotes it, because it has secrets. */
import { readFile, stat } from 'node:fs/promises';
import { crc32, inflateRawSync } from 'node:zlib';
import * as v from 'valibot';
import { CopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import { reasonOf } from '../../common/report-error.ts';

/** The limit for the archive, and for each file in it. */
const maxBytes = 64 * MiB;

/** `v.record` would drop an entry with a name such as `constructor`, and with it a `Deny`. */
function byName<Value>(value: v.GenericSchema<unknown, Value>) {
  const toMap = (given: object) => new Map(Object.entries(given));
  const isObject = (given: unknown) => typeof given === 'object' && given !== null && !Array.isArray(given);
  return v.pipe(v.custom<object>(isObject), v.transform(toMap), v.map(v.string(), value));
}

const mappings = byName(v.object({ policy: v.string() }));
const serviceAccount = v.object({
  parent: v.string(),
  secretKey: v.string(),
  status: v.string(),
  claims: byName(v.unknown()),
  sessionPolicy: v.nullish(v.looseObject({})),
  expiration: v.nullish(v.pipe(v.string(), v.transform(Date.parse), v.number())),
});

/** Each field is the file `iam-assets/FIELD.json`. */
const exportSchema = v.object({
  policies: byName(v.unknown()),
  users: byName(v.object({ secretKey: v.string(), status: v.string() })),
  groups: byName(v.object({ status: v.string(), members: v.nullish(v.array(v.string()), []) })),
  svcaccts: byName(serviceAccount),
  user_mappings: mappings,
  group_mappings: mappings,
});

export type IamExport = v.InferOutput<typeof exportSchema>;
export type ServiceAccount = v.InferOutput<typeof serviceAccount>;

export async function readExport(path: string): Promise<IamExport> {
  try {
    if ((await stat(path)).size > maxBytes) throw invalid(`it is larger than ${maxBytes / MiB} MiB`);
    const archive = await readFile(path);
    const files = Object.keys(exportSchema.entries).map((name) => [name, readJson(archive, `iam-assets/${name}.json`)]);
    const result = v.safeParse(exportSchema, Object.fromEntries(files));
    if (result.success) return result.output;
    throw invalid(`${v.getDotPath(result.issues[0])} has an unknown form`);
  } catch (cause) {
    const advice = 'Give the ZIP file that `mc admin cluster iam export ALIAS` writes';
    throw new CopysetError('request.invalid', `cannot read ${path}: ${reasonOf(cause)}. ${advice}`);
  }
}

function invalid(problem: string): CopysetError {
  return new CopysetError('request.invalid', problem);
}

function readJson(archive: Buffer, name: string): unknown {
  const text = unzip(archive, name).toString();
  try {
    return JSON.parse(text);
  } catch {
    throw invalid(`${name} is not valid JSON`);
  }
}

/**
 * Finds a file through the archive's central directory. Node.js has the decompression, and the rest is too little for a
 * dependency. Source: ".ZIP File Format Specification", sections 4.3.7, 4.3.12 and 4.3.16.
 */
function unzip(archive: Buffer, name: string): Buffer {
  const end = archive.lastIndexOf('PK\x05\x06');
  if (end < 0) throw invalid('it is not a complete ZIP file');
  let at = archive.readUInt32LE(end + 16);
  for (let left = archive.readUInt16LE(end + 10); left > 0; left--) {
    const nameEnd = at + 46 + archive.readUInt16LE(at + 28);
    if (archive.toString('utf8', at + 46, nameEnd) === name) {
      const header = archive.readUInt32LE(at + 42);
      const start = header + 30 + archive.readUInt16LE(header + 26) + archive.readUInt16LE(header + 28);
      const stored = archive.subarray(start, start + archive.readUInt32LE(at + 20));
      const isCompressed = archive.readUInt16LE(at + 10) !== 0;
      const file = isCompressed ? inflateRawSync(stored, { maxOutputLength: maxBytes }) : stored;
      if (crc32(file) !== archive.readUInt32LE(at + 16)) throw invalid(`${name} is damaged`);
      return file;
    }
    at = nameEnd + archive.readUInt16LE(at + 30) + archive.readUInt16LE(at + 32);
  }
  throw invalid(`it lacks ${name}`);
}
