/** Opens a bucket whose objects are all in one folder, scrolls it, and searches it. */
import { expect } from 'vitest';
import type { Visit } from '../browser.ts';
import { linkTo, recordRequests } from './support.ts';

export const keyAt = (number: number) => `sample-${String(number).padStart(6, '0')}`;

/** The bucket has the keys of the numbers below `count`. That must exceed 1,000, which is one page. */
export async function browseLargeBucket(visit: Visit, bucket: string, count: number): Promise<void> {
  const { page } = visit;
  const requests = recordRequests(visit);
  // The page of an object lists that object's versions, unless it is left very soon.
  const isOfOpenedObject = (each: string) => each.includes('versions=') && each.includes(`prefix=${keyAt(15)}`);
  const listings = () => requests.filter((each) => /list-type=|versions=/.test(each) && !isOfOpenedObject(each));

  await page.goto(`/objects/${bucket}`);
  await linkTo(visit, keyAt(0)).waitFor();
  expect(listings()).toHaveLength(1);
  expect(await page.getByRole('row').count()).toBeLessThan(40);

  await linkTo(visit, keyAt(0)).focus();
  for (let row = 0; row < 15; row++) await page.keyboard.press('ArrowDown');
  await page.keyboard.press('Enter');
  await page.getByRole('heading', { name: keyAt(15) }).waitFor();
  await page.goBack();
  await linkTo(visit, keyAt(15)).and(page.locator(':focus')).waitFor();

  await page.locator('.object-list').evaluate((list) => list.scrollTo(0, 995 * 42));
  await linkTo(visit, keyAt(1000)).waitFor();
  expect(listings()).toHaveLength(2);

  await page.getByRole('searchbox').fill(keyAt(count - 1));
  await page.getByText('1 entry', { exact: true }).waitFor();
  await linkTo(visit, keyAt(count - 1)).waitFor();
  expect(listings()[2]).toContain(`prefix=${keyAt(count - 1)}`);
}
