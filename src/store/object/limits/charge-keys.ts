/** A request that lists or deletes many keys costs more than others, so it counts as several requests. */
import type { Membership } from '../../../base/team.ts';
import type { ObjectStore } from '../store.ts';

const keysPerRequest = 100;

/** Returns the store for one request. The charge delays the team's next requests, and never this one. */
export function chargingKeys(store: ObjectStore, member: Membership): ObjectStore {
  if (member.limits?.requests === undefined) return store;
  let unchargedKeys = 0;
  const charge = async <T>(work: Promise<T>, countKeys: (result: T) => number): Promise<T> => {
    const result = await work;
    unchargedKeys += countKeys(result);
    const requests = Math.floor(unchargedKeys / keysPerRequest);
    unchargedKeys %= keysPerRequest;
    if (requests > 0) await store.chargeRequests(member, requests);
    return result;
  };
  return {
    ...store,
    delete: (...query) => charge(store.delete(...query), () => 1),
    list: (...query) => charge(store.list(...query), (page) => page.objects.length + page.commonPrefixes.length),
    listVersions: (...query) =>
      charge(store.listVersions(...query), (page) => page.versions.length + page.commonPrefixes.length),
    listCheckpoints: (...query) => charge(store.listCheckpoints(...query), (page) => page.checkpoints.length),
    listUploads: (...query) =>
      charge(store.listUploads(...query), (page) => page.uploads.length + page.commonPrefixes.length),
  };
}
