/** Says, from the record alone, which names find one person, and what that person did. */

import type { Deed } from './play.ts';
import { type Access, HUMANS, LOGINS, laptopOf } from './record.ts';

/** Somebody whose names the policies link. A human whose approver ID never states their login counts as two. */
export interface Subject {
  readonly label: string;
  readonly names: string[];
  readonly deeds: Deed[];
}

/** @param states oldest first. A name that has changed hands finds its latest holder. */
export function subjectsOf(states: readonly Access[], deeds: readonly Deed[]): Subject[] {
  const entries = states.flatMap(({ policy }) => Object.entries(policy.approvers));
  const labelOf = (id: string, person: string): string => {
    const isLinked = entries.some(([name, one]) => name === id && one.person === person && one.isLinked);
    return isLinked ? person : `${person} as ${id}`;
  };
  const last = states.at(-1)!;
  const labels = new Map(HUMANS.map((human) => [LOGINS[human], last.occupants[human].person]));
  for (const [id, { person, holder, hasLaptop }] of entries) {
    for (const name of [id, `approver/${id}`]) labels.set(name, labelOf(id, person));
    if (hasLaptop) labels.set(laptopOf(holder), labelOf(id, person));
  }
  /** A laptop counts only while an approver lists it. */
  const doerOf = ({ name, person, access }: Deed): string | undefined => {
    if (name.startsWith('approver/')) return labelOf(name.slice('approver/'.length), person);
    if (Object.values(LOGINS).includes(name)) return person;
    const listing = Object.entries(access.policy.approvers).find(
      ([, one]) => one.person === person && one.hasLaptop,
    );
    return listing && labelOf(listing[0], person);
  };
  return [...new Set(labels.values())].map((label) => ({
    label,
    names: [...labels.keys()].filter((name) => labels.get(name) === label),
    deeds: deeds.filter((deed) => doerOf(deed) === label),
  }));
}
