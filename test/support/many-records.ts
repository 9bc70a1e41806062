/** Writes large numbers of records straight into a catalog, because as many requests would take too long. */
import { present } from '../../src/base/assert.ts';
import { mapBounded } from '../../src/base/async/promises.ts';
import type { UploadId } from '../../src/contracts/storage/ids.ts';
import { findBucket } from '../../src/store/catalog/buckets.ts';
import { type VersionRecord, versionCodec, versionKey } from '../../src/store/catalog/records/version.ts';
import { listPartsAfter, partCodec, partKey } from '../../src/store/catalog/uploads.ts';
import { deleteMarker } from '../../src/store/catalog/versions.ts';
import type { Kv, Put } from '../../src/store/kv/kv.ts';
import { elementTexts, type TestS3Api } from './s3-api.ts';
import type { HeaderList } from './s3-signer.ts';

export async function putRecords(kv: Kv, puts: readonly Put[]): Promise<void> {
  const size = kv.limits.maxOpsPerCommit;
  for (let at = 0; at < puts.length; at += size) await kv.commit({ put: puts.slice(at, at + size) });
}

/** Adds empty versions, oldest first. A name that begins with `-` stands for a delete marker of the rest. */
export async function putVersions(kv: Kv, bucket: string, names: readonly string[], fields?: Partial<VersionRecord>) {
  const { id, copies } = (await findBucket(kv, bucket)).record;
  const common = { site: 0, modifiedAtMs: 1, isNull: false, classId: copies, ...fields };
  const size = kv.limits.maxOpsPerCommit;
  const starts = Array.from({ length: Math.ceil(names.length / size) }, (_, at) => at * size);
  await mapBounded(starts, 16, (start) => {
    const put = names.slice(start, start + size).map((name, at) => {
      const own = { stamp: start + at + 1, isDeleteMarker: name.startsWith('-') };
      const version = Object.assign(deleteMarker(name.replace(/^-/, '')), common, own);
      return { key: versionKey(id, version), value: versionCodec.encode(version) };
    });
    return kv.commit({ put });
  });
}

type Filling = { readonly count: number; readonly path?: string; readonly headers?: HeaderList };

/** Creates an upload with equal parts of 16 KiB. Returns the request target and the document that complete it. */
export async function fillParts(s3: TestS3Api, { count, path = '/bucket/key', headers }: Filling) {
  const uploadId = elementTexts((await s3.post(`${path}?uploads`, '', headers)).text, 'UploadId')[0] as UploadId;
  await s3.put(`${path}?partNumber=1&uploadId=${uploadId}`, Buffer.alloc(16 * 1024, 1));
  const part = present((await listPartsAfter(s3.storage.kv, uploadId, { after: 0, limit: 1 }))[0], 'the first part');
  const numbers = Array.from({ length: count }, (_, at) => at + 1);
  const puts = numbers.map((number) => ({
    key: partKey(uploadId, number),
    value: partCodec.encode({ ...part, number }),
  }));
  await putRecords(s3.storage.kv, puts);
  const name = `Checksum${part.checksum?.kind.toUpperCase()}`;
  const checksum = part.checksum && `<${name}>${Buffer.from(part.checksum.digest).toString('base64')}</${name}>`;
  const parts = numbers.map(
    (number) => `<Part><PartNumber>${number}</PartNumber><ETag>&quot;${part.etag}&quot;</ETag>${checksum ?? ''}</Part>`,
  );
  const document = `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`;
  return { uploadId, target: `${path}?uploadId=${uploadId}`, document };
}
