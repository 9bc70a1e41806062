/** Wraps the object store, so that the data of a write crosses the link first. data-sender.ts explains why. */

import type { Wrapper } from '../../../../base/wrapper.ts';
import type { WithStandby } from '../../../../store/object/standby-transfer.ts';
import type { ObjectPath, ObjectStore, PartInfo, UploadPath } from '../../../../store/object/store.ts';
import type { GuardDependencies } from '../guard.ts';
import type { Announcer } from './announcer.ts';
import { WriteTransfer } from './write-transfer.ts';

export function sendDataFirst(
  deps: GuardDependencies & { readonly announcer: Announcer },
  store: ObjectStore,
): Wrapper<ObjectStore> {
  const { sender, announcer, exchange } = deps;
  const write = async <O extends WithStandby, T>(path: ObjectPath, options: O, work: (options: O) => Promise<T>) => {
    if (exchange.isAlone) return await work(options);
    using toStandby = new WriteTransfer(deps, sender, path);
    return await work({ ...options, toStandby });
  };
  const announce = (upload: UploadPath, part: PartInfo) => {
    if (!exchange.isAlone) announcer.add(upload, part);
    return part;
  };
  return {
    put: (bucket, key, object, options = {}) =>
      write({ bucket, key }, options, (all) => store.put(bucket, key, object, all)),
    copy: (from, to, options = {}) => write(to, options, (all) => store.copy(from, to, all)),
    putPart: async (upload, number, body, options = {}) => {
      const part = await write(upload, options, (all) => store.putPart(upload, number, body, all));
      return options.isScratch === true ? part : announce(upload, part);
    },
    copyPart: async (from, to, options = {}) =>
      announce(to, await write(to, options, (all) => store.copyPart(from, to, all))),
    completeUpload: (upload, completion, options = {}) =>
      write(upload, options, (all) => store.completeUpload(upload, completion, all)),
    // These writes store no blocks.
    createBucket: store.createBucket,
    changeBucket: store.changeBucket,
    deleteBucket: store.deleteBucket,
    delete: store.delete,
    changeObject: store.changeObject,
    createUpload: store.createUpload,
    abortUpload: store.abortUpload,
    acquireLock: store.acquireLock,
    renewLock: store.renewLock,
    releaseLock: store.releaseLock,
    // These calls write nothing to this store.
    headBucket: store.headBucket,
    freeQuota: store.freeQuota,
    formatLevel: store.formatLevel,
    listBuckets: store.listBuckets,
    get: store.get,
    head: store.head,
    list: store.list,
    listVersions: store.listVersions,
    listParts: store.listParts,
    listUploads: store.listUploads,
    listLocks: store.listLocks,
  };
}
