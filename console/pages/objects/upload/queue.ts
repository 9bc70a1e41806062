/**
 * The uploads of this tab. They continue while the user is on other pages. A reload ends them, because the page loses
 * access to the files, so the ids of multipart uploads are kept in the browser's storage. An id is not a secret.
 */
import { useSyncExternalStore } from 'react';
import { type CopyResult, copyInOrder } from '../../../../src/contracts/checkpoints/last-files/copy-order.ts';
import { lastFilesAround, parentFolder } from '../../../../src/contracts/checkpoints/last-files/names.ts';
import { headObject } from '../../../api/objects.ts';
import { refresh } from '../../../api/query-client.ts';
import { isDenied } from '../../../api/request.ts';
import { isMissing, requirePermission, s3 } from '../../../api/s3.ts';
import { adoptSelections, maxNamed, type Selection, saveSelections, without } from '../../../api/selections.ts';
import { isStored, maxParallel, uploadFile } from '../../../api/upload.ts';

type Destination = { readonly user: string; readonly bucket: string; readonly key: string };

export type Upload = Destination & {
  readonly bytes: number;
  /** `exists` waits for the user to allow replacing an object. `interrupted` waits for the file. */
  state: 'waiting' | 'sending' | 'done' | 'failed' | 'exists' | 'interrupted';
  sentBytes: number;
  readonly file?: File;
  uploadId?: string | undefined;
  mayReplace?: boolean;
  /** Set if the object already had the content of the file. */
  isSkipped?: boolean;
  /** Set for a last file once the object that it replaces is being deleted. */
  removal?: Promise<unknown>;
  error?: unknown;
  stop?: AbortController;
  /** The next fields are set when the copy of the files that were chosen together reaches this upload. */
  lastFiles?: readonly Upload[];
  heldBack?: Error | undefined;
  onEnd?: (result: CopyResult) => void;
};

/** `path` is the name of the file below the folder to which it is uploaded. */
export type ChosenFile = { readonly path: string; readonly file: File };

class ObjectExists extends Error {}

const storagePrefix = 'copyset-upload:';
const idOf = ({ user, bucket, key }: Destination) => storagePrefix + JSON.stringify([user, bucket, key]);

const uploads = new Map<string, Upload>(
  Object.entries(localStorage)
    .filter(([id]) => id.startsWith(storagePrefix))
    .map(([id, text]) => [id, { ...JSON.parse(text), state: 'interrupted', sentBytes: 0 }]),
);
/** The files that were chosen together in this tab, until they have all been uploaded or cancelled. */
const batches = new Map<readonly Upload[], Destination>();
const interrupted = new Set<Selection>();
const queue: Upload[] = [];
const sending = new Set<Promise<unknown>>();

const listeners = new Set<() => void>();
/** React renders again when one of these arrays is replaced. */
const shown = { uploads: [...uploads.values()], interrupted: [...interrupted] };

/** Returns a function that runs `work` a little later, once for all calls until then. */
function batched(delayMs: number, work: () => void): () => void {
  let isPlanned = false;
  return () => {
    if (isPlanned) return;
    isPlanned = true;
    setTimeout(() => {
      isPlanned = false;
      work();
    }, delayMs);
  };
}

const refreshSoon = batched(500, () => void refresh());
const saveSoon = batched(1000, save);
const changed = batched(100, () => {
  Object.assign(shown, { uploads: [...uploads.values()], interrupted: [...interrupted] });
  for (const listener of listeners) listener();
  saveSoon();
});

function save(): void {
  const running = [...batches].flatMap(([batch, { user, bucket, key }]): Selection[] => {
    const files = batch.filter((upload) => upload.state === 'done' || isListed(upload));
    const missing = files.filter(({ state }) => state !== 'done').map((upload) => upload.key);
    if (missing.length === 0) batches.delete(batch);
    // A single file in parts has a record of its own.
    if (missing.length === 0 || (files.length === 1 && files[0]?.uploadId !== undefined)) return [];
    const counts = { files: files.length, missingFiles: missing.length };
    return [{ user, bucket, key, ...counts, missing: missing.slice(0, maxNamed) }];
  });
  saveSelections([...interrupted, ...running]);
}

window.addEventListener('pagehide', save);
adoptSelections((selections) => {
  for (const selection of selections) interrupted.add(selection);
  save();
  changed();
});

export function dismissSelection(selection: Selection): void {
  interrupted.delete(selection);
  changed();
}

/** From now on, the new uploads count for their files, and the interrupted selections no longer do. */
function addBatch(folder: Destination, batch: readonly Upload[]): void {
  batches.set(batch, folder);
  const ids = new Set(batch.map(idOf));
  const earlier = [...interrupted].flatMap((each) => without(each, (key) => ids.has(idOf({ ...each, key }))));
  interrupted.clear();
  for (const selection of earlier) interrupted.add(selection);
  save();
}

function subscribe(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

export function useUploads(user: string): readonly Upload[] {
  return useSyncExternalStore(subscribe, () => shown.uploads).filter((upload) => upload.user === user);
}

export function useInterrupted(user: string): readonly Selection[] {
  return useSyncExternalStore(subscribe, () => shown.interrupted).filter((selection) => selection.user === user);
}

window.addEventListener('beforeunload', (event) => {
  if (sending.size > 0) event.preventDefault();
});

/**
 * Uploads files to the folder whose key is given. A last file such as `_SUCCESS` waits for the rest of its folder, also
 * while one of those files needs the user.
 */
export async function addUploads(folder: Destination, files: readonly ChosenFile[]): Promise<void> {
  const added = files.map(({ path, file }) => register({ ...folder, key: folder.key + path }, file));
  added.sort((left, right) => Number(left.key > right.key) - Number(left.key < right.key));
  addBatch(folder, added);
  changed();
  const byKey = new Map(added.map((upload) => [upload.key, upload]));
  await copyInOrder(added, {
    atOnce: Math.max(1, added.length),
    keyOf: ({ key }) => key,
    copy: (upload, heldBack) =>
      new Promise((onEnd) => {
        const lastFiles = lastFilesAround(upload.key).flatMap((key) => byKey.get(key) ?? []);
        if (isListed(upload)) startUpload(Object.assign(upload, { lastFiles, heldBack, onEnd }));
        else onEnd('failed');
      }),
  });
}

/** A user who may not delete can still replace files, and the old last file then stays meanwhile. */
function removeLastFile(last: Upload): Promise<unknown> {
  const { bucket, key } = last;
  last.removal ??= requirePermission({ action: 's3:DeleteObject', bucket, key })
    .then(() => s3('DELETE', { bucket, key }))
    .catch(() => undefined);
  return last.removal;
}

/** Returns the last files that replacing these uploads would delete first. The user must agree to that. */
export function lastFilesAtStake(some: readonly Upload[]): Upload[] {
  const all = new Set(some.flatMap(({ lastFiles = [] }) => lastFiles));
  return [...all].filter((last) => isListed(last) && last.removal === undefined);
}

function isListed(upload: Upload): boolean {
  return uploads.get(idOf(upload)) === upload;
}

export function resumeUpload(upload: Upload, file: File): void {
  const resumed = register(upload, file);
  addBatch({ ...upload, key: parentFolder(upload.key) }, [resumed]);
  startUpload(resumed);
}

/** The new upload continues an earlier one to the same key, if there is one. */
function register(destination: Destination, file: File): Upload {
  const { user, bucket, key } = destination;
  const earlier = uploads.get(idOf(destination));
  earlier?.stop?.abort();
  earlier?.onEnd?.('failed');
  const uploadId = earlier?.uploadId;
  const upload: Upload = { user, bucket, key, file, bytes: file.size, sentBytes: 0, state: 'waiting', uploadId };
  uploads.set(idOf(upload), upload);
  return upload;
}

/** Also repeats a failed upload, or replaces the object that exists. */
export function startUpload(upload: Upload): void {
  upload.mayReplace ||= upload.state === 'exists';
  Object.assign(upload, { state: 'waiting', sentBytes: 0, error: undefined, stop: new AbortController() });
  queue.push(upload);
  startQueued();
}

function startQueued(): void {
  for (const upload of queue.splice(0, maxParallel - sending.size)) {
    upload.state = 'sending';
    const sent: Promise<unknown> = send(upload)
      .catch((error: unknown) =>
        Object.assign(upload, { state: error instanceof ObjectExists ? 'exists' : 'failed', error }),
      )
      .finally(() => {
        sending.delete(sent);
        startQueued();
      });
    sending.add(sent);
  }
  changed();
}

async function send(upload: Upload): Promise<void> {
  const { user, bucket, key, bytes, file, uploadId, stop } = upload;
  if (file === undefined || stop === undefined || stop.signal.aborted) return;
  const refuseToReplace = async () => {
    if (!upload.mayReplace && (await exists(upload, stop.signal))) throw new ObjectExists();
  };
  if (!upload.mayReplace && (await exists(upload, stop.signal))) {
    if (!(await isStored({ bucket, key, file, signal: stop.signal }))) throw new ObjectExists();
    upload.isSkipped = true;
    return await finish(upload, uploadId);
  }
  if (upload.heldBack !== undefined) throw upload.heldBack;
  if (upload.mayReplace) for (const last of upload.lastFiles ?? []) if (isListed(last)) await removeLastFile(last);
  await uploadFile({
    bucket,
    key,
    file,
    uploadId,
    signal: stop.signal,
    // The parts may take hours. `If-None-Match` is not used, because it needs the home of a multi-primary bucket.
    beforeCompletion: refuseToReplace,
    onCreated: (created) => {
      upload.uploadId = created;
      localStorage.setItem(idOf(upload), JSON.stringify({ user, bucket, key, bytes, uploadId: created }));
    },
    onProgress: (more) => {
      upload.sentBytes += more;
      changed();
    },
  });
  await finish(upload, uploadId);
}

async function finish(upload: Upload, earlierId: string | undefined): Promise<void> {
  localStorage.removeItem(idOf(upload));
  Object.assign(upload, { state: 'done', uploadId: undefined });
  upload.onEnd?.('done');
  refreshSoon();
  // The earlier multipart upload is still open if this file was skipped, or too small to use it.
  await abortParts({ ...upload, uploadId: earlierId });
}

/** A user who may only write cannot know whether the object exists. */
async function exists({ bucket, key }: Destination, signal: AbortSignal): Promise<boolean> {
  try {
    await headObject({ bucket, key }, signal);
    return true;
  } catch (error) {
    if (isMissing(error) || isDenied(error)) return false;
    throw error;
  }
}

/** Stops the upload, deletes its parts, and removes it from the list. */
export function dismissUpload(upload: Upload): void {
  upload.stop?.abort();
  upload.onEnd?.('failed');
  uploads.delete(idOf(upload));
  localStorage.removeItem(idOf(upload));
  void abortParts(upload);
  changed();
}

/** If this fails, the parts stay until a lifecycle rule or an operator aborts the upload. */
async function abortParts({ bucket, key, uploadId }: Pick<Upload, 'bucket' | 'key' | 'uploadId'>): Promise<void> {
  if (uploadId === undefined) return;
  await requirePermission({ action: 's3:AbortMultipartUpload', bucket, key })
    .then(() => s3('DELETE', { bucket, key, query: { uploadId } }))
    .catch(() => undefined);
}
