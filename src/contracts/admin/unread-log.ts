/** The warning about an audit log that is not read, for stores and edges. */
import { type Issue, issue } from './issues.ts';

export function unreadLogIssues(trouble: string | undefined, node?: string): Issue[] {
  if (trouble === undefined) return [];
  const message =
    `The audit log${node === undefined ? '' : ` of node ${node}`} cannot be written: ${trouble}. Its lines wait in ` +
    'memory or go to audit.log in the data directory, and audited changes are refused when there is no more space. ' +
    'Repair the program or the disk that takes the ' +
    "server's stderr. If its pipe or terminal was closed, restart the server.";
  return [issue('audit.unread', node === undefined ? {} : { node }, message)];
}
