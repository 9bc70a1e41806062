import { TextInput, type TextInputProps } from '@mantine/core';
import { useId } from 'react';
import { useAdmin } from '../api/admin.ts';

/** A field for the name of a bucket. It suggests the existing ones, but accepts any. */
export function BucketInput(props: TextInputProps) {
  const id = useId();
  const prefix = typeof props.value === 'string' ? props.value : '';
  const buckets = useAdmin('listBuckets', { withoutCounting: true, ...(prefix && { prefix }), limit: 20 }).data ?? [];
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
