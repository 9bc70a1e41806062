/** The machines of a simulation. Their addresses are from the range that RFC 2544 reserves for tests. */
import { randomBytes } from './random.ts';

export type VirtualMachine = {
  readonly name: string;
  readonly address: string;
  /** The error of its wall clock. Its monotonic clock is always right. */
  clockAheadMs: number;
  /** Code that reboots the machine must set this to `newBootId()`. */
  bootId: string;
};

const byNameOrAddress = new Map<string, VirtualMachine>();
let count = 0;

export const newBootId = (): string => randomBytes(16).toString('hex');

export function addMachine(name: string): VirtualMachine {
  if (byNameOrAddress.has(name)) throw new Error(`There is already a machine named ${name}.`);
  const address = `198.18.${1 + Math.floor(count / 250)}.${1 + (count % 250)}`;
  count++;
  const machine = { name, address, clockAheadMs: 0, bootId: newBootId() };
  byNameOrAddress.set(name, machine).set(address, machine);
  return machine;
}

export const findMachine = (nameOrAddress: string): VirtualMachine | undefined => byNameOrAddress.get(nameOrAddress);
