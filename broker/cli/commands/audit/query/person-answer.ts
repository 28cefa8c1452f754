/** Answers `audit query --person`, and adds to the answer which names were searched. */

import { type Filter, narrowed } from '../../../../audit/query/filter.ts';
import type { OpenHistory } from '../../../../evidence/query/open-log.ts';
import {
  type AskedName,
  type UnknownName,
  unknownNames,
  unknownNamesJson,
} from '../../../../evidence/query/unknown-names.ts';
import { unknownNamesText } from '../../../investigation/query/unknown-names-text.ts';
import { printable } from '../../../shared/output.ts';
import { periodText } from './person/link-spans.ts';
import type { LinkedName, PersonHistory } from './person/name-history.ts';
import { isAlwaysTheirs, isGuessed, type PersonSearch, searchPerson } from './person/person-search.ts';
import type { LinkOf, QueryAnswer, QueryFlags } from './query-answer.ts';

const LINK_TEXTS: Readonly<Record<LinkedName['link'], string>> = {
  approver: 'votes and rejections',
  'own-id': 'own ID',
  alsoRequestsAs: 'alsoRequestsAs',
  alsoActsAs: 'alsoActsAs',
};

const NO_APPROVER_HINT = 'For a person who is no approver, such as an administrator, give their SPIFFE ID.\n';

export async function personAnswer(
  opened: OpenHistory,
  asked: string,
  filter: Filter,
  { fromLeaf: from, before }: QueryFlags,
  query: (filter: Filter, linkOf: LinkOf) => Promise<QueryAnswer>,
): Promise<QueryAnswer> {
  const search = await searchPerson(opened, asked, filter, { from, before });
  const { person, entries } = search;
  const unknown = await unknownNames(opened, unlinkedName(person));
  const answer = await query(narrowed(filter, entries.all), (entry) => entries.linkOf(entry));
  const notes = unknown.length === 0 ? notesOf(search) : [];
  const gaps = () => [...answer.gaps, ...search.gaps];
  const { brief } = answer;
  return {
    output: () => answer.output(),
    // "No logged use" would be an all-clear.
    ...(brief && unknown.length === 0 && search.gaps.length === 0 && { brief }),
    async json() {
      const json: { unknownNames?: readonly UnknownName[] } = await answer.json();
      const names = person.names.map(({ account: _account, ...rest }) => rest);
      return {
        ...json,
        gaps: gaps(),
        person: { name: person.name, names, loginIds: person.loginIds, notes },
        ...unknownNamesJson([...(json.unknownNames ?? []), ...unknown]),
      };
    },
    footer: (isBrief) =>
      answer.footer(isBrief) +
      [...searchedLines(person), ...notes].map((line) => `${printable(line)}\n`).join('') +
      unknownNamesText(unknown) +
      (isGuessed(person) ? NO_APPROVER_HINT : ''),
    get omissions() {
      return [...answer.omissions, ...search.omissions];
    },
    get gaps() {
      return gaps();
    },
    get found() {
      return answer.found;
    },
    isScoped: false,
  };
}

/** A name that no policy links may be mistyped. */
function unlinkedName(person: PersonHistory): AskedName[] {
  const [first] = person.names;
  if (person.isApprover || first === undefined || first.otherHolders.length > 0) return [];
  if (isGuessed(person)) return [{ kind: 'approver', name: person.name }];
  return person.names.length === 1 ? [{ kind: 'workload', name: first.name }] : [];
}

function searchedLines({ name, names, loginIds }: PersonHistory): string[] {
  const lines = names
    .filter(({ periods }) => periods.length > 0)
    .map((one) => {
      const link = loginIds.includes(one.name) ? 'login' : LINK_TEXTS[one.link];
      const periods = isAlwaysTheirs(one) ? [] : one.periods.map(periodText);
      return `  ${one.name} (${[link, ...periods].join(', ')})`;
    });
  return [`searched for ${name} under these names:`, ...lines];
}

function notesOf({ person, indirect }: PersonSearch): string[] {
  const { name, names, isApprover, loginIds } = person;
  const sharing = isApprover ? [] : (names[0]?.otherHolders ?? []);
  return [
    ...(loginIds.length === 0 ? [`no login is known for ${name}`] : []),
    ...(sharing.length > 0
      ? [`${sharing.join(', ')} all list this name, so it identifies none of them`]
      : []),
    ...indirect.map((one) =>
      one.link === 'alsoActsAs'
        ? `the answer includes jobs that the account ${one.name} started`
        : `the answer includes entries of ${one.name}, which may be a workload that others use too`,
    ),
  ];
}
