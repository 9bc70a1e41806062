import { CircleAlert, CircleCheck, Info, TriangleAlert } from 'lucide-react';
import type { ReactNode } from 'react';
import { ApiError } from '../api/request.ts';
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

/** Says what went wrong and what to do. Shows nothing if there is no error. */
export function ErrorNotice({ error }: { readonly error: unknown }) {
  if (!(error instanceof Error)) return null;
  const hint = error instanceof ApiError && error.hint !== undefined ? ` ${sentence(error.hint)}` : '';
  return (
    <div role="alert">
      <Notice tone="bad">{sentence(error.message) + hint}</Notice>
    </div>
  );
}
