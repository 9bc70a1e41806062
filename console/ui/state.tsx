/** Small indicators that show the state of something. None of them relies on color alone. */
import type { ReactNode } from 'react';

export type Tone = 'good' | 'warn' | 'bad' | 'accent' | 'neutral';

export function Badge({ tone = 'neutral', children }: { readonly tone?: Tone; readonly children: ReactNode }) {
  return (
    <span className="badge" data-tone={tone}>
      {children}
    </span>
  );
}

type MeterProps = {
  /** From 0 to 1. */
  readonly fraction: number;
  readonly label: string;
  readonly tone?: Tone;
};

/** A bar that shows progress, or how full something is. */
export function Meter({ fraction, label, tone = 'accent' }: MeterProps) {
  const percent = Math.min(100, Math.max(0, 100 * fraction || 0));
  return (
    <div className="meter" data-tone={tone} role="progressbar" aria-label={label} aria-valuenow={Math.round(percent)}>
      <div style={{ width: `${percent}%`, minWidth: percent > 0 ? 4 : 0 }} />
    </div>
  );
}
