/** The choice between copies and an erasure code. Its value is a number of copies such as `3`, or a code. */
import { NativeSelect } from '@mantine/core';
import { counted } from '../../src/base/text/counted.ts';
import type { BucketStatus, NewBucket } from '../../src/contracts/admin/contract.ts';
import { allCodes, printCode, spaceFactor } from '../../src/contracts/storage/erasure-code.ts';

const groups = [
  { group: 'Whole copies', items: ['1', '2', '3', '4', '5'] },
  ...[...Map.groupBy(allCodes, ({ parity }) => parity)].map(([parity, codes]) => ({
    group: `Erasure codes that survive ${parity} lost disks`,
    items: codes.map((code) => ({
      value: printCode(code),
      label: `${printCode(code)} (${spaceFactor(code).toFixed(2)} times the data)`,
    })),
  })),
];

/** Returns the input of the admin API. The empty value stands for the default of the store. */
export function redundancyInput(value: string): Pick<NewBucket, 'copies' | 'erasure'> {
  if (value === '') return {};
  return value.includes('+') ? { erasure: value } : { copies: Number(value) };
}

export function redundancyFlag(value: string): string {
  return `${value.includes('+') ? '--erasure' : '--copies'} ${value}`;
}

export function describeRedundancy({
  copies,
  erasure,
}: Pick<BucketStatus, 'erasure'> & { readonly copies?: number | undefined }): string {
  return erasure === undefined ? counted(copies ?? 0, 'copy', 'copies') : `${erasure} fragments`;
}

type Props = { readonly value: string; readonly onChange: (value: string) => void; readonly isNew?: boolean };

export function RedundancySelect({ value, onChange, isNew = false }: Props) {
  return (
    <NativeSelect
      label="Copies or erasure code"
      description="Each copy or fragment is on another disk. You can change this later."
      data={isNew ? [{ value: '', label: 'The default of the store' }, ...groups] : groups}
      value={value}
      onChange={(event) => onChange(event.currentTarget.value)}
      data-autofocus={isNew ? undefined : true}
    />
  );
}
