import { TextInput, type TextInputProps } from '@mantine/core';
import { useId } from 'react';
import { useAdmin } from '../api/admin.ts';

/** A field for the name of a bucket. It suggests the existing ones, but accepts any. */
export function BucketInput(props: TextInputProps) {
  const id = useId();
  const buckets = useAdmin('listBuckets', { withoutCounting: true }).data ?? [];
  return (
    <>
      <TextInput {...props} list={id} autoComplete="off" />
      <datalist id={id}>
        {buckets.map(({ name }) => (
          <option key={name} value={name} />
        ))}
      </datalist>
    </>
  );
}
