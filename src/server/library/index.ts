/** Everything that `import ... from 'copyset'` offers. docs/library.md describes it for users. */
// biome-ignore-all lint/performance/noBarrelFile: this file is the entry point of the npm package

export { CopysetError, type ErrorCode } from '../../base/errors.ts';
export { type AdminClient, connectAdmin } from '../../clients/admin/client.ts';
export type { RemoteAdmin } from '../../clients/admin/remote-admin.ts';
export type {
  AccessKeyStatus,
  BucketStatus,
  JobProgress,
  StoreStatus,
  VolumeStatus,
} from '../../contracts/admin/contract.ts';
export type { StoreSettings } from './settings.ts';
export { type Server, type StartOptions, startServer } from './start-server.ts';
