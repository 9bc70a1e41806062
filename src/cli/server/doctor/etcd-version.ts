/** Warns about releases of etcd that Copyset runs with, but does not support. */
import { isSupported, supportedEtcd } from '../../../store/managed-etcd/etcd-program.ts';
import type { Diagnosis } from './diagnosis.ts';

/** `place` is the path of the program, or the address of a member. */
export function checkEtcdSupport(version: string, place: string, check: 'catalog' | 'arbiter'): Diagnosis[] {
  if (isSupported(version)) return [];
  const message =
    `etcd ${version} (${place}) is not supported. Old releases are at the end of their life, or can answer a read ` +
    'with stale data after a pause.';
  const fix =
    `Upgrade to ${supportedEtcd}, one minor version at a time: https://etcd.io/docs/latest/upgrades/. ` +
    "Copyset's Debian package and image include a supported release.";
  return [{ check, state: 'warning', message, fix }];
}
