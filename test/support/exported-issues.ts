import { parseExposition } from '../../planner/exposition.ts';

/** Returns the codes for which a scrape would raise an alert. */
export function issueCodesIn(scraped: string): string[] {
  return parseExposition(scraped).flatMap(({ name, labels: { code = '' }, value }) =>
    name === 'copyset_issue' && value === 1 ? code : [],
  );
}
