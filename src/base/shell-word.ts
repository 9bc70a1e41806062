import { sh } from './shell.ts';

/** Quotes a text, if necessary, so that a POSIX shell reads it as one word. */
export function shellWord(word: string): string {
  return sh`${[word]}`;
}
