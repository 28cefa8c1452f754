/** Shows people in the console: the table of the Access view, one person's page, and the link from a workload's page. */

import type { AccessModel } from '../../../policy/review/access-model.ts';
import type { Person } from '../../../policy/review/people.ts';
import { accessOfPerson, type PersonAccess } from '../../../policy/review/person-access.ts';
import { History } from '../../audit/history/history.ts';
import { logsOf } from '../../audit/query/multi-log.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { code, command, joined, notice, paragraph } from '../../evidence/document/builders.ts';
import type { Block, Document, Inline } from '../../evidence/document/document.ts';
import { formatCount } from '../../evidence/document/format.ts';
import { personLink, workloadLink } from '../../evidence/document/links.ts';
import { powerClauses, sentenceOf } from '../../evidence/reports/access-review/person-access.ts';
import { answerConclusion, answerLists } from '../../evidence/reports/access-review/person-answer.ts';
import { lookUpPerson } from '../../evidence/reports/access-review/person-lookup.ts';
import { list } from '../../evidence/reports/blocks.ts';
import { linkedPeople } from '../../evidence/reports/linked-people.ts';
import { otherPowersText } from '../../evidence/reports/linked-powers.ts';
import { type Fold, foldedTable } from './access-folds.ts';
import { lookupForm } from './forms.ts';
import type { ViewRequest } from './view.ts';

const MAX_NAMES = 4;
const MAX_KEYS = 20;

/** Administrators come first, so a table that is cut still has them. */
export function peopleBlocks(model: AccessModel, fold: Fold): Block[] {
  const administrators = new Set(model.administrators().map((id) => model.people.find(id)?.name));
  const rank = ({ name }: Person): number => Number(!administrators.has(name));
  const known = new Map<Person, PersonAccess>();
  const accessOf = (person: Person) => known.getOrInsertComputed(person, () => accessOfPerson(model, person));
  const everybody = model.people.all().toSorted((a, b) => rank(a) - rank(b));
  return [
    ...foldedTable(fold, everybody, 'The policy names no person.', {
      Person: (person) => nameCell(accessOf(person)),
      Powers: (person) => powerClauses(accessOf(person)).map(sentenceOf).join(' '),
      'Other names': (person) => otherNames(accessOf(person)),
    }),
    paragraph('People whom only a wildcard admits, such as those who log in, are not listed.'),
    lookupForm('/access', new URLSearchParams()),
  ];
}

function nameCell({ person, isAdministrator, isApprover, frozen }: PersonAccess): Inline {
  return [
    personLink(person),
    isAdministrator && isApprover ? [' ', { text: 'administrator and approver', tone: 'warning' }] : '',
    frozen.length > 0 ? [' ', { text: 'has a freeze', tone: 'bad' }] : '',
  ];
}

function otherNames({ person, names }: PersonAccess): Inline {
  const all: Inline[] = [
    ...names.ownIds.filter((id) => id !== person).map(workloadLink),
    ...names.alsoRequestsAs.map(({ name }) => ['also requests as ', code(name)]),
    ...names.accounts.map((account) => code(account)),
  ];
  const rest = all.length > MAX_NAMES ? ` and ${formatCount(all.length - MAX_NAMES)} more` : '';
  return [joined(all.slice(0, MAX_NAMES)), rest];
}

export async function personPage(request: ViewRequest, model: AccessModel, asked: string): Promise<Document> {
  const { client, log, params } = request;
  const answer = await lookUpPerson(model, asked, {
    history: new History(logsOf(log)),
    brokers: [{ client }],
  });
  const { person, isNamed, listedBy, idsTakenBy = [], similarNames, unknownNames = [] } = answer;
  const isDoubtful = person === null || answer.mayBeMistyped;
  const text = answerConclusion(answer).map((sentence): Inline => [sentence, ' ']);
  const others = new Set([
    ...listedBy,
    ...idsTakenBy,
    ...unknownNames.flatMap(({ nearest }) => nearest),
    ...similarNames,
  ]);
  others.delete(person ?? '');
  const lists = answerLists(answer, MAX_KEYS).map(({ title, items }) => ({ title, blocks: list(items) }));
  const review = command('List every key and method', lastmileLine`audit access-review --person ${asked}`);
  return {
    title: 'Person',
    subtitle: [code(person ?? asked), ', at present'],
    gaps: [],
    sections: [
      {
        blocks: [
          isDoubtful ? notice('warning', text) : paragraph(text),
          ...(others.size > 0 ? [paragraph(['Open ', joined([...others].map(personLink)), '.'])] : []),
          ...(isNamed && person !== null ? [] : [lookupForm('/access', params)]),
        ],
      },
      ...lists,
      ...(lists.length > 0 ? [{ title: 'Actions', blocks: [review] }] : []),
    ],
  };
}

export async function linkedPeopleNotices({ client }: ViewRequest, spiffeId: string): Promise<Block[]> {
  const people = await linkedPeople(client, [{ kind: 'workload', name: spiffeId }]);
  return people.map((linked) =>
    notice('warning', [
      'This page omits ',
      otherPowersText(linked),
      '. See ',
      personLink(linked.person),
      '.',
    ]),
  );
}
