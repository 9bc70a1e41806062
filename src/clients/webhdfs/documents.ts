/**
 * Reads the JSON documents of WebHDFS. Each function throws `unsupported` if a field is missing or has the wrong type.
 */
import { CopysetError } from '../../base/errors.ts';
import type { HdfsEntry, HdfsSummary } from './webhdfs.ts';

export function readFileStatus(document: unknown): HdfsEntry {
  return entryOf(fieldOf(document, 'FileStatus'));
}

export function readDirectoryPage(document: unknown): {
  readonly entries: readonly HdfsEntry[];
  readonly isLast: boolean;
} {
  const listing = fieldOf(document, 'DirectoryListing');
  const statuses = fieldOf(fieldOf(fieldOf(listing, 'partialListing'), 'FileStatuses'), 'FileStatus');
  if (!Array.isArray(statuses)) throw missing('FileStatus');
  return { entries: statuses.map(entryOf), isLast: numberOf(listing, 'remainingEntries') === 0 };
}

export function readContentSummary(document: unknown): HdfsSummary {
  const number = (name: string) => numberOf(fieldOf(document, 'ContentSummary'), name);
  const quotaBytes = number('spaceQuota'); // -1 without a quota
  const quotaLeftBytes = quotaBytes < 0 ? undefined : Math.max(0, quotaBytes - number('spaceConsumed'));
  return { bytes: number('length'), files: number('fileCount'), directories: number('directoryCount'), quotaLeftBytes };
}

export function readFreeBytes(document: unknown): number {
  return numberOf(fieldOf(document, 'FsStatus'), 'remaining');
}

/** Undefined if the value is not an object or lacks the field. */
export function fieldOf(value: unknown, name: string): unknown {
  return typeof value === 'object' && value !== null ? (value as Readonly<Record<string, unknown>>)[name] : undefined;
}

function entryOf(status: unknown): HdfsEntry {
  return {
    name: textOf(status, 'pathSuffix'),
    isDirectory: textOf(status, 'type') === 'DIRECTORY',
    bytes: numberOf(status, 'length'),
    modifiedAtMs: numberOf(status, 'modificationTime'),
    id: numberOf(status, 'fileId'),
    owner: textOf(status, 'owner'),
    group: textOf(status, 'group'),
    permission: textOf(status, 'permission'),
    replication: numberOf(status, 'replication'),
    blockBytes: numberOf(status, 'blockSize'),
  };
}

function textOf(value: unknown, name: string): string {
  const field = fieldOf(value, name);
  if (typeof field === 'string') return field;
  throw missing(name);
}

function numberOf(value: unknown, name: string): number {
  const field = fieldOf(value, name);
  if (typeof field === 'number') return field;
  throw missing(name);
}

function missing(name: string): CopysetError {
  return new CopysetError('unsupported', `the response is not from WebHDFS: it has no valid "${name}"`);
}
