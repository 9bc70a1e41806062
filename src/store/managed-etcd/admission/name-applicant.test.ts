import { expect, test } from 'vitest';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { Applicant } from './calls.ts';
import { nameApplicant } from './name-applicant.ts';

const at = (host: string, port = 9001) => ({
  address: `${host}:${port}`,
  client: `${host}:9004`,
  peer: `${host}:9005`,
});
const known = {
  admitted: ['up', 'down'].map((name) => ({ name, id: name, directory: '/data', ...at(`${name}.example`) })),
  live: ['up'],
  disks: new Map([
    ['down', ['d1']],
    ['lost', ['l1']],
  ]),
};
const volumes = (...ids: string[]) => ids as VolumeId[];
const nameOf = (given: Partial<Applicant>) =>
  nameApplicant({ addresses: at('new.example'), directory: '/data', hostName: 'new', volumes: [], ...given }, known);

test('a host name alone never makes a machine the successor of a node', () => {
  expect(['new', 'up', 'down', 'lost'].map((hostName) => nameOf({ hostName }))).toEqual([
    'new',
    'up-2',
    'down-2',
    'lost-2',
  ]);
});

test('a node is recognized by its disks, its address or its directory', () => {
  expect(nameOf({ volumes: volumes('l1') })).toBe('lost');
  expect(nameOf({ addresses: at('down.example'), directory: '/other' })).toBe('down');
  expect(nameOf({ addresses: at('down.example', 20_000) })).toBe('down');
  expect(nameOf({ addresses: at('down.example', 20_000), directory: '/other' })).toBe('new');
});

test('nobody takes the name of a running node, or the disks or the address of another one', () => {
  expect(() => nameOf({ name: 'up' })).toThrow('Node up is running');
  expect(() => nameOf({ volumes: volumes('d1', 'l1') })).toThrow('disks of node lost');
  expect(() => nameOf({ name: 'x', addresses: at('down.example') })).toThrow('the address of node down');
});
