/**
 * Encoded words of RFC 2047. Most clients allow only ASCII in HTTP header values, so S3 uses this encoding for user
 * metadata that contains other characters (docs.aws.amazon.com/AmazonS3/latest/userguide/UsingMetadata.html).
 */
import { fromUtf8, utf8 } from '../../base/bytes.ts';

const word = /=\?([\w-]+)\?([bq])\?([!->@-~]*)\?=/gi;
const isAscii = /^[\x20-\x7e\t]*$/;

/** Encodes a header value. ASCII text is unchanged, and any other text becomes one encoded word. */
export function encodeWords(text: string): string {
  return isAscii.test(text) ? text : `=?UTF-8?B?${Buffer.from(utf8(text)).toString('base64')}?=`;
}

/** Decodes the encoded words in a header value; malformed ones and unknown charsets stay as they are. */
export function decodeWords(value: string): string {
  const joined = value.replace(/(\?=)[ \t]+(?==\?[\w-]+\?[bq]\?)/gi, '$1'); // spaces between words are ignored
  return joined.replace(word, (whole, ...[charset, coding, content]: [string, string, string]) => {
    const bytes = coding.toLowerCase() === 'b' ? fromBase64(content) : fromQ(content);
    return (bytes === undefined ? undefined : textOf(charset, bytes)) ?? whole;
  });
}

function fromBase64(content: string): Uint8Array | undefined {
  return /^[A-Za-z0-9+/]*={0,2}$/.test(content) ? Buffer.from(content, 'base64') : undefined;
}

/** Decodes the "Q" encoding (RFC 2047, section 4.2), in which `_` is a space and `=XX` is a byte in hex. */
function fromQ(content: string): Uint8Array | undefined {
  if (/=(?![0-9a-f]{2})/i.test(content)) return undefined;
  const bytes = content.replaceAll('_', ' ').replace(/=([0-9a-f]{2})/gi, (_, pair: string) => {
    return String.fromCharCode(Number.parseInt(pair, 16));
  });
  return Buffer.from(bytes, 'latin1');
}

function textOf(charset: string, bytes: Uint8Array): string | undefined {
  switch (charset.toLowerCase()) {
    case 'utf-8':
    case 'us-ascii':
      return fromUtf8(bytes);
    case 'iso-8859-1':
      return Buffer.from(bytes).toString('latin1');
    default:
      return undefined;
  }
}
