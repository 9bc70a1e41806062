/**
 * The characters that HTTP allows in a header (RFC 9110, sections 5.1 and 5.5). A line break in a name or a value
 * splits one message into two, and a proxy then passes the second one to another client. Node's own checks throw, which
 * is too slow for a test that filters.
 */

const token = /^[!#$%&'*+\-.^_`|~0-9A-Za-z]+$/;
const notInValue = /[^\t\x20-\x7e\x80-\xff]/;
const notInText = /[^\t\x20-\x7e\x80-\u{10ffff}]/u;

export function isHeaderName(name: string): boolean {
  return token.test(name);
}

/** Whether a header can have this value, in which each character stands for one byte. */
export function isHeaderValue(value: string): boolean {
  return !notInValue.test(value);
}

/** Whether the UTF-8 encoding of this text is a valid header value. */
export function isHeaderText(text: string): boolean {
  return !notInText.test(text);
}
