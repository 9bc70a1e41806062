/** Keeps the credentials that an operator has put into a URL out of logs and messages. */

/** The parameters `credentials` and `token-file` name files, so they are not among these. */
const secretParameter = /([?&][\w-]{0,40}(?:(?:password|secret|signature)[\w-]{0,40}|token|delegation)=)[^&\s]*/gi;

/**
 * Removes the user and password of each URL in the text, and the values of parameters that look secret. A password may
 * contain unescaped characters such as `/` and `@`, so everything up to the last `@` of a word goes.
 */
export function withoutPasswords(text: string): string {
  if (!text.includes('://')) return text;
  return text.replaceAll(/\S+/g, (word) => {
    const [start, end] = [word.indexOf('://'), word.lastIndexOf('@')];
    if (start < 0) return word;
    return (end > start ? word.slice(0, start + 3) + word.slice(end + 1) : word).replaceAll(secretParameter, '$1…');
  });
}

/** Like `withoutPasswords`, for one valid URL. Its parameters may contain `@`. `login` replaces user and password. */
export function printUrl(url: string, login = ''): string {
  return url.replace(/:\/\/[^/]*@/, `://${login}`).replaceAll(secretParameter, '$1…');
}

/** Whether the text is one URL with a password or a secret parameter, also in a URL that is one of its parameters. */
export function hasPassword(text: string): boolean {
  if (!/^[a-z0-9]+:\/\//.test(text)) return false;
  const query = new URLSearchParams(text.slice(text.indexOf('?') + 1));
  const inner = [...query.values()].filter((value) => value.includes('://'));
  return text.search(secretParameter) >= 0 || [text.replace(/^([^?]*)\?[^=]*=.*/s, '$1'), ...inner].some(hasLogin);
}

/** A path may contain `@` as well, so `HOST:PORT/` before it is not taken for a user and a password. */
function hasLogin(url: string): boolean {
  const rest = url.slice(url.indexOf('://') + 3);
  const [authority = ''] = rest.split('/');
  if (authority.includes('@')) return authority.slice(0, authority.lastIndexOf('@')).includes(':');
  return rest.includes('@') && authority.includes(':') && !/:\d+$/.test(authority);
}
