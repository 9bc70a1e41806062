/** Reads the text files that people write or copy: configuration, keys, secrets, policies and certificates. */
import { readFile } from 'node:fs/promises';
import { CopysetError } from '../errors.ts';

type Reading = {
  /** A sentence for the error if the file cannot be read. */
  readonly advice?: string;
  /**
   * Refuses every byte that is not UTF-8. Otherwise such a byte becomes U+FFFD, because a server must start in spite of
   * a comment in another encoding, and must derive from a secret the keys that it has always derived.
   */
  readonly isStrict?: boolean;
};

/** Returns the text without a byte order mark. Rejects with `request.invalid`, and never quotes the content. */
export async function readTextFile(path: string, reading: Reading = {}): Promise<string> {
  const bytes = await readFile(path).catch((cause: Error) => {
    const advice = reading.advice === undefined ? '' : `. ${reading.advice}`;
    throw new CopysetError('request.invalid', `cannot read ${path}: ${cause.message}${advice}`, { cause });
  });
  return decodeTextFile(bytes, path, reading);
}

/** Like `readTextFile`, for a caller that has read the bytes itself. */
export function decodeTextFile(bytes: Uint8Array, path: string, { isStrict = false }: Reading = {}): string {
  const refusal = (encoding: string) =>
    new CopysetError('request.invalid', `${path} is in ${encoding}; save it as UTF-8`);
  // UTF-16 has its own mark, or a zero beside each ASCII character.
  if (/^(?:\xff\xfe|\xfe\xff|(?:[^\0]\0){3}|(?:\0[^\0]){3})/.test(String.fromCharCode(...bytes.subarray(0, 6))))
    throw refusal('UTF-16');
  try {
    return new TextDecoder('utf-8', { fatal: isStrict }).decode(bytes);
  } catch {
    throw refusal('another encoding, such as Windows-1252');
  }
}
