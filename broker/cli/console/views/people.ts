/** Shows people in the console: the table of the Access view, one person's page, and the link from a workload's page. */

import type { AccessModel } from '../../../../policy/review/access-model.ts';
import { accessOfPerson, type PersonAccess, withKeys } from '../../../../policy/review/person-access.ts';
import type { LogQueries } from '../../../audit/query/queries.ts';
import { commandName, lastmileLine } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { code, command, joined, notice, paragraph } from '../../document/builders.ts';
import type { Block, Document, Inline, Link } from '../../document/document.ts';
import { formatCount } from '../../document/format.ts';
import { viewLink, workloadLink } from '../../document/links.ts';
import { list } from '../../reports/blocks.ts';
import { hasActed } from '../../reports/has-acted.ts';
import { linkedPeople } from '../../reports/linked-people.ts';
import { otherPowersText } from '../../reports/linked-powers.ts';
import { personConclusion, personLists, powerClauses, sentenceOf } from '../../reports/person-access.ts';
import { lookupForm } from './forms.ts';
import { MAX_ROWS } from './parts.ts';
import type { ViewRequest } from './view.ts';

const MAX_NAMES = 4;
const MAX_KEYS = 20;

export function personLink(name: string): Link {
  return code(name, viewLink('/access', { person: name }));
}

/** Administrators come first, so a table that is cut still has them. */
export function peopleBlocks(model: AccessModel): Block[] {
  const everybody = model.people.all();
  const administrators = new Set(model.administrators().map((id) => model.people.find(id)?.name));
  const rank = ({ name }: { readonly name: string }): number => Number(!administrators.has(name));
  const shown = everybody
    .toSorted((a, b) => rank(a) - rank(b))
    .slice(0, MAX_ROWS)
    .map((person) => accessOfPerson(model, person));
  const rows = shown.map((one) => [
    nameCell(one),
    powerClauses(one).map(sentenceOf).join(' '),
    otherNames(one),
  ]);
  const cut =
    shown.length < everybody.length
      ? `Showing ${shown.length} of ${formatCount(everybody.length)} people. `
      : '';
  return [
    {
      type: 'table',
      columns: ['Person', 'Powers', 'Other names'],
      rows,
      empty: 'The policy names no person.',
    },
    paragraph(`${cut}People whom only a wildcard admits, such as those who log in, are not listed.`),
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

export async function personPage(model: AccessModel, asked: string, log: LogQueries): Promise<Document> {
  const { people } = model;
  const person = people.find(asked);
  const review = lastmileLine`audit access-review --person ${asked}`;
  if (person === undefined) {
    throw new CliError(EXIT.usage, `no single person of the policy has the name ${asked}`, {
      advice: `give an approver's id or a SPIFFE ID; ${commandName('audit access-review')} with --person also finds a former approver`,
    });
  }
  const access = accessOfPerson(model, person);
  const powers = { ...access, rules: access.rules.map((rule) => withKeys(model, rule)) };
  const listing = people.listing(asked).map(({ name }) => personLink(name));
  const isKnown = people.isNamed(asked) || (await hasActed(log, person));
  const doubts = [
    ...(isKnown
      ? []
      : [['The policy does not name ', code(asked), ' now: check its spelling, unless they have left.']]),
    ...(listing.length === 0
      ? []
      : [[code(asked), ' may be a workload. It is listed by ', joined(listing), '.']]),
  ];
  return {
    title: 'Person',
    subtitle: [code(person.name), ', at present'],
    gaps: [],
    sections: [
      {
        blocks: [
          ...doubts.map((text) => notice('warning', text)),
          paragraph(personConclusion(powers).join(' ')),
        ],
      },
      ...personLists(powers, MAX_KEYS).map(({ title, items }) => ({ title, blocks: list(items) })),
      { title: 'Actions', blocks: [command('List every key and method', review)] },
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
