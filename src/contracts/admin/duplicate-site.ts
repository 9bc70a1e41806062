/** The problem of a site that runs twice. Its own nodes can notice that, and so can the other sites of its group. */

import { sh } from '../../base/shell.ts';
import { type Issue, issue, type Subject } from './issues.ts';

/** `evidence` is a sentence. `endpoint` is the S3 API of the other side, if `status` runs at one and knows it. */
export function duplicateSite(about: Subject, evidence: string, endpoint?: string): Issue {
  const source = ['--from-endpoint', endpoint ?? 'URL', '--from-credentials', 'FILE'];
  const line = sh`copyset import --all-buckets --force ${source}`;
  return issue(
    'site.duplicate',
    about,
    (offer) =>
      `${evidence} Neither side has the other's writes. Send all clients to one side. ` +
      `${endpoint === undefined ? 'There' : 'If you keep this one'}, copy the other's objects with ` +
      `${offer(line, about.site === undefined ? {} : { site: about.site })}, where FILE has the root key. That ` +
      'replaces nothing, and lists conflicts and failures. Settle those before you stop the other side. ' +
      'docs/operating/second-site.md has all steps.',
  );
}
