/** The addresses of the page Models, and the lines that point Hugging Face clients to a bucket. */

import { sh } from '../../../src/base/shell.ts';
import { hubEndpoint } from '../../../src/contracts/hub/layout.ts';

type View = { readonly repository?: string; readonly revision?: string };

export function hrefOf(bucket: string, view: View = {}): string {
  const query = new URLSearchParams(view).toString().replaceAll('%2F', '/');
  return `/models/${encodeURIComponent(bucket)}${query && `?${query}`}`;
}

/** The console never learns the secret of its user's key, so the shell derives the token. */
export function exportLines(s3Url: string, bucket: string): string {
  return sh`export HF_ENDPOINT=${hubEndpoint(s3Url, bucket)}\nexport HF_TOKEN=$(copyset hub token ${bucket})`;
}
