import { expect, test } from 'vitest';
import type { SiteEntry } from '../../../store/catalog/records/group.ts';
import { mergeSites } from './site-list.ts';

const east = { id: 'e', name: 'east', number: 1, addresses: [], joinedAtMs: 0, publicKey: new Uint8Array() };

test('the later setting of a pair wins a merge, so a restored home neither forgets nor revives it', () => {
  const [protecting, stopped] = [{ partner: 'west', atMs: 1 }, { atMs: 2 }];
  const merge = (own: SiteEntry['pairing'], other: SiteEntry['pairing']) =>
    mergeSites([{ ...east, pairing: own }], [{ ...east, pairing: other }], 'by-time')[0]?.pairing;
  expect([merge(undefined, protecting), merge(protecting, stopped), merge(stopped, protecting)]).toEqual([
    protecting,
    stopped,
    stopped,
  ]);
});
