import { TextInput, type TextInputProps } from '@mantine/core';
import { Search } from 'lucide-react';

type Props = Omit<TextInputProps, 'onChange'> & { readonly onChange: (text: string) => void };

/** A field that narrows the list below it. */
export function SearchInput({ onChange, ...props }: Props) {
  const icon = <Search size={15} aria-hidden />;
  return <TextInput type="search" leftSection={icon} onChange={({ target }) => onChange(target.value)} {...props} />;
}
