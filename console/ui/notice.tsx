import { List, Text } from '@mantine/core';
import { CircleAlert, CircleCheck, Info, TriangleAlert } from 'lucide-react';
import type { ReactNode } from 'react';
import { ApiError, inPlainWords } from '../api/request.ts';
import { Prose, sentence } from './prose.tsx';
import type { Tone } from './state.tsx';

const icons = { good: CircleCheck, warn: TriangleAlert, bad: CircleAlert, accent: Info, neutral: Info };

/** A message in a colored box. Backticks in a string mark code. */
export function Notice({ tone = 'neutral', children }: { readonly tone?: Tone; readonly children: ReactNode }) {
  const Icon = icons[tone];
  return (
    <div className="notice" data-tone={tone}>
      <Icon size={17} aria-hidden />
      <div style={{ flex: 1, minWidth: 0 }}>{typeof children === 'string' ? <Prose>{children}</Prose> : children}</div>
    </div>
  );
}

type ListProps = { readonly tone: Tone; readonly title: string; readonly items: readonly string[] };

/** A conclusion with its details below it. */
export function ListNotice({ tone, title, items }: ListProps) {
  return (
    <Notice tone={tone}>
      <Text fw={items.length > 0 ? 600 : 400}>
        <Prose>{title}</Prose>
      </Text>
      {items.length > 0 && (
        <List size="sm" spacing={4} mt={6}>
          {items.map((item) => (
            <List.Item key={item}>
              <Prose>{item}</Prose>
            </List.Item>
          ))}
        </List>
      )}
    </Notice>
  );
}

/** Says in full sentences what went wrong and what to do. Backticks mark code. */
export function describeError(thrown: Error): string {
  const error = inPlainWords(thrown);
  const hint = error instanceof ApiError && error.hint !== undefined ? ` ${sentence(error.hint)}` : '';
  return sentence(error.message) + hint;
}

/** Says what went wrong and what to do. Shows nothing if there is no error. */
export function ErrorNotice({ error }: { readonly error: unknown }) {
  if (!(error instanceof Error)) return null;
  return (
    <div role="alert">
      <Notice tone="bad">{describeError(error)}</Notice>
    </div>
  );
}
