/** Decides what follows from a comparison of etcd's members. */
import type { ComparedMember, Verification } from '../verification.ts';
import type { Contents } from './scan.ts';

export type Voter = Pick<ComparedMember, 'id' | 'name'>;

/** `suspects` has the ids of the disputed members against which there is evidence. */
export type Verdict = Pick<Verification, 'members' | 'problems'> & { readonly suspects: readonly string[] };

/**
 * Only members whose records all verify have a vote. A leader sends its file to new members, so a majority can have
 * the same damage, and must not outvote the last good copy.
 */
export function judge(voters: readonly Voter[], contents: ReadonlyMap<string, Contents>): Verdict {
  const damageOf = ({ id }: Voter) => [...(contents.get(id)?.damage ?? [])];
  const compared = voters.filter(({ id }) => contents.has(id));
  const damaged = compared.filter((voter) => damageOf(voter).length > 0);
  const intact = compared.filter((voter) => !damaged.includes(voter));
  const groups = [...Map.groupBy(intact, ({ id }) => contents.get(id)?.digest).values()];
  const withStates = (stateOf: (voter: Voter) => ComparedMember['state']) =>
    voters.map((voter): ComparedMember => ({ ...voter, state: compared.includes(voter) ? stateOf(voter) : 'absent' }));

  const majority = groups.find((group) => 2 * group.length > voters.length);
  if (majority !== undefined) {
    const members = withStates((voter) => (majority.includes(voter) ? 'agrees' : 'outvoted'));
    return { members, problems: [], suspects: [] };
  }
  if (damaged.length === 0 && groups.length <= 1) {
    const problem =
      `Only ${compared.length} of etcd's ${voters.length} members could be compared. Every node must reach a ` +
      "majority of them, at the addresses in the catalog's URL or at those that they advertise.";
    return { members: withStates(() => 'absent'), problems: [problem], suspects: [] };
  }
  const problems = damaged.flatMap((voter) =>
    damageOf(voter).map((text) => `In etcd's member ${voter.name}, ${text}.`),
  );
  if (groups.length > 1)
    problems.push(`etcd's members ${intact.map(({ name }) => name).join(', ')} differ, and no majority agrees.`);
  const suspects = (groups.length > 1 ? compared : damaged).map(({ id }) => id);
  return { members: withStates(() => 'disputed'), problems, suspects: voters.length > 1 ? suspects : [] };
}
