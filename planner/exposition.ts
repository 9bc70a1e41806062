/** Reads the text format of /metrics (Prometheus 0.0.4). */
import { CopysetError } from '../src/base/errors.ts';

export type Sample = {
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
};

const sampleForm = /^([a-zA-Z_:][\w:]*)(?:\{(.*)\})?\s+(\S+)(?:\s+-?\d+)?$/;
const labelForm = /\b([a-zA-Z_]\w*)="((?:[^"\\]|\\.)*)"/g;

/** Throws `request.invalid` that names the line. */
export function parseExposition(text: string): Sample[] {
  return text.split('\n').flatMap((line, index) => {
    const trimmed = line.trim();
    if (trimmed === '' || trimmed.startsWith('#')) return [];
    const [, name, labels = '', number = ''] = sampleForm.exec(trimmed) ?? [];
    const value = Number(number.replace('Inf', 'Infinity'));
    if (name === undefined || Number.isNaN(value)) {
      throw new CopysetError('request.invalid', `Line ${index + 1} of the metrics is not a sample: ${line}`);
    }
    const pairs = [...labels.matchAll(labelForm)].map(([, key = '', escaped = '']) => [key, unescaped(escaped)]);
    return [{ name, labels: Object.fromEntries(pairs) as Sample['labels'], value }];
  });
}

function unescaped(text: string): string {
  return text.replaceAll(/\\(.)/g, (_, escaped: string) => (escaped === 'n' ? '\n' : escaped));
}
