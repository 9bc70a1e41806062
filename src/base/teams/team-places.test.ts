import { expect, test } from 'vitest';
import { TeamPlaces } from './team-places.ts';

test('two teams that take all they can leave places for a third', () => {
  const places = new TeamPlaces('calls', 8);
  const held = ['a', 'a', 'a', 'a', 'b', 'b'].map((team) => places.take(team));
  expect(places.fullTeams).toEqual(['a', 'b']);
  expect(() => places.take('b')).toThrow('too many calls');
  places.take('c');
  for (const place of held) place.release();
  expect(places.fullTeams).toEqual([]);
});
