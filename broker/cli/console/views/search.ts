/** The Search view: the period's entries that match a filter, in pages. */

import { ENTRY_KINDS } from '../../../audit/entry/entry-format.ts';
import { gapText } from '../../../audit/history/gap-advice.ts';
import { claimOf, textsOf, verdictOf } from '../../../audit/history/verdict.ts';
import { DIMENSIONS } from '../../../audit/query/dimensions.ts';
import { firstRequests } from '../../../audit/query/request-listing.ts';
import { countWithGaps } from '../../document/activity.ts';
import { code, hiddenFields, paragraph } from '../../document/builders.ts';
import type { Block, Document, Form, Inline } from '../../document/document.ts';
import { formatCount, formatPeriod } from '../../document/format.ts';
import { oneNameNote } from '../../investigation/query/one-name.ts';
import { conditionsIn, filterIn, filterText, rangeIn, rangeText } from './entry-links.ts';
import { UPLOAD_FORM } from './find.ts';
import { entryTable } from './parts.ts';
import { periodFields, periodParameters } from './period.ts';
import type { ViewRequest } from './view.ts';

const FIELDS: Form['fields'] = [
  { name: 'workload', label: 'Workload', placeholder: 'spiffe://example.org/ns/payments/**' },
  { name: 'key', label: 'Key', placeholder: 'payments/*' },
  { name: 'kind', label: 'Kind', options: ['', ...ENTRY_KINDS] },
  { name: 'decision', label: 'Decision', options: ['', 'allow', 'deny'] },
];
const OTHER_FIELDS = DIMENSIONS.filter((name) => !FIELDS.some((field) => field.name === name));

export async function search(request: ViewRequest): Promise<Document> {
  const { log, period } = request;
  // Without a filter, the newest entries would be the console's own queries.
  const isBlank = [...request.params.keys()].every((name) => name in periodParameters(request.params));
  const params = new URLSearchParams(isBlank ? `${request.params}&kind=key-use` : request.params);
  const filter = { ...filterIn(params), ...period };
  const before = rangeIn(params);
  const counts = await countWithGaps(log, filter, []);
  const { entries, rest } = await firstRequests(log, filter, before);
  const { requests = 0, begun = 0 } = counts.groups[0] ?? {};
  const merged =
    requests + begun === counts.total ? '' : `, for ${formatCount(requests)} requests with repeated denials`;
  const where = params.get('where');
  const conditions = [...conditionsIn(params), ...(where ? [['where', where] as [string, string]] : [])];
  const href = (kept: readonly [string, string][], more: Record<string, string>): string =>
    `/search?${new URLSearchParams([...kept, ...Object.entries(more)])}`;
  // Conditions without a field of their own stay in the form as hidden fields.
  const shown = FIELDS.map(({ name }) => conditions.find(([other]) => other === name));
  const others = conditions.filter((condition) => !shown.includes(condition));
  const fields: Form['fields'] = [
    ...FIELDS.map((field, i) => ({ ...field, value: shown[i]?.[1] })),
    { name: 'field', label: 'Another field', options: OTHER_FIELDS, value: 'operation' },
    { name: 'value', label: 'Its value' },
    ...hiddenFields(others),
    ...periodFields(params),
  ];
  const removable = others.map((condition): Block => {
    const [name, value] = condition;
    const kept = conditions.filter((other) => other !== condition);
    const text = name === 'where' ? filterText({ allOf: filter.allOf }) : `${name} = ${value}`;
    return paragraph([code(text), ' ', { text: 'Remove', href: href(kept, {}) }]);
  });
  // Fix the period, so that it does not move from page to page.
  const pages: Inline[] = [
    before === undefined ? '' : [{ text: 'Newest entries', href: href(conditions, { ...period }) }, ' '],
    rest === undefined
      ? ''
      : { text: 'Older entries', href: href(conditions, { ...period, before: rangeText(rest) }) },
  ];
  const results = entryTable(
    entries.map(({ entry }) => entry),
    'No entry matches in this period.',
  );
  const { blocking, noted } = verdictOf(counts.gaps, claimOf(counts.total));
  const notes = noted.map((gap) => paragraph(['Note: ', gapText(gap)]));
  const personNote = oneNameNote(filter, counts.scoped);
  if (personNote !== undefined) notes.push(paragraph(['Note: ', personNote]));
  return {
    title: 'Search',
    subtitle: formatPeriod(period),
    gaps: textsOf(blocking),
    sections: [
      ...(isBlank ? [UPLOAD_FORM] : []),
      {
        title: 'Filter',
        blocks: [{ type: 'form', action: '/search', submit: 'Search', fields }, ...removable],
      },
      {
        title: `${formatCount(counts.total)} matching ${counts.total === 1 ? 'entry' : 'entries'}${merged}`,
        blocks: [...notes, ...results, paragraph(pages)],
      },
    ],
  };
}
