/**
 * Reads a part of an open multipart upload. S3 cannot do that, but the hub keeps data in such parts until it is
 * verified: they count against the bucket's quota and are encrypted like its objects, but are neither listed nor
 * replicated.
 */

import { CopysetError } from '../../base/errors.ts';
import { readRecord } from '../catalog/stored.ts';
import { partCodec, partKey } from '../catalog/uploads.ts';
import type { PieceOptions } from '../replica/piece.ts';
import type { ObjectContext } from './context.ts';
import { openContentKey } from './encryption/content-keys.ts';
import { encryptionInfo } from './encryption/encryption.ts';
import { piecesOf } from './encryption/read-plain.ts';
import { headersOf, resolveReadRange } from './info.ts';
import { bodyFromPieces } from './send/read-pieces.ts';
import type { GetOptions, ObjectInfo, ObjectReader } from './store.ts';
import { findOpenUpload, type PartPath } from './uploads.ts';

/** Rejects with `not_found` for the `upload` if it has ended, and for the `part` if that has not been stored yet. */
export async function getPart(context: ObjectContext, path: PartPath, options: GetOptions): Promise<ObjectReader> {
  const { signal, customerKey } = options;
  const { upload } = await findOpenUpload(context, path, options);
  const part = await readRecord(context.kv, partCodec, partKey(path.id, path.number), { signal });
  if (part === undefined)
    throw new CopysetError('not_found', `the upload has no part ${path.number}`, { details: { what: 'part' } });
  const { bytes, etag, modifiedAtMs, checksum } = part.record;
  const info: ObjectInfo = {
    key: path.key,
    bytes,
    etag,
    modifiedAtMs,
    checksum,
    headers: headersOf(upload.record),
    partBytes: [],
    tags: {},
    acl: 'private',
    encryption: encryptionInfo(upload.record.encryption),
    versionId: undefined,
  };
  const range = resolveReadRange(options.range, info);
  const key = await openContentKey(context, upload.record.encryption, { signal, customerKey });
  const readable = { content: part.record, cipher: key && { key, streams: [{ number: path.number, bytes }] } };
  const pieces = (wanted?: PieceOptions) =>
    piecesOf(context, readable, { ...range, bucket: path.bucket }, { ...wanted, signal });
  return { info, range, ...bodyFromPieces(pieces, context.clock) };
}
