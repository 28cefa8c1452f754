/** The Search view: the period's entries that match a filter, in pages. */

import { gapText } from '../../audit/history/gap-advice.ts';
import { claimOf, textsOf, verdictOf } from '../../audit/history/verdict.ts';
import { firstRequests } from '../../audit/query/request-listing.ts';
import { countWithGaps } from '../../evidence/document/activity.ts';
import { code, paragraph } from '../../evidence/document/builders.ts';
import type { Block, Document, Inline } from '../../evidence/document/document.ts';
import { formatCount, formatPeriod } from '../../evidence/document/format.ts';
import { messageText } from '../../evidence/document/message.ts';
import { oneNameNote } from '../../evidence/query/one-name.ts';
import { TokenNames, withTokenSerials } from '../../evidence/query/token-names.ts';
import { conditionsIn, filterIn, filterText, rangeIn, rangeText } from './entry-links.ts';
import { UPLOAD_FORM } from './find.ts';
import { otherConditions, searchForm } from './forms.ts';
import { entryTable } from './parts.ts';
import { hasFixedBounds, PERIOD_PARAMETERS, presentPeriod } from './period.ts';
import type { ViewRequest } from './view.ts';

type Condition = [name: string, value: string];

/** Without a filter, the newest entries would be the console's own queries. It applies to no new search. */
const UNTIL_FILTERED: Condition = ['kind', 'key-use'];

export async function search(request: ViewRequest): Promise<Document> {
  const { log, period } = request;
  const isBlank = [...request.params.keys()].every((name) => PERIOD_PARAMETERS.includes(name));
  const params = new URLSearchParams(isBlank ? [...request.params, UNTIL_FILTERED] : request.params);
  const filter = await withTokenSerials(request, { ...filterIn(params), ...period });
  const before = rangeIn(params);
  const counts = await countWithGaps(log, filter, []);
  const { entries, rest } = await firstRequests(log, filter, before);
  const { requests = 0, begun = 0 } = counts.groups[0] ?? {};
  const merged =
    requests + begun === counts.total ? '' : `, for ${formatCount(requests)} requests with repeated denials`;
  // Fix the period, so that it does not move from page to page.
  const pages: Inline[] = [
    before === undefined ? '' : [{ text: 'Newest entries', href: hrefOf(params, { ...period }) }, ' '],
    rest === undefined
      ? ''
      : { text: 'Older entries', href: hrefOf(params, { ...period, before: rangeText(rest) }) },
  ];
  const results = entryTable(
    entries.map(({ entry }) => entry),
    'No entry matches in this period.',
  );
  const { blocking, noted } = verdictOf(counts.gaps, claimOf(counts.total));
  const notes = noted.map((gap) => paragraph(['Note: ', messageText(gapText(gap))]));
  const personNote = oneNameNote(filter, counts.scoped);
  if (personNote !== undefined) notes.push(paragraph(['Note: ', personNote]));
  const active = isBlank ? [removal('kind = key-use', hrefOf(request.params))] : await removals(request);
  return {
    title: 'Search',
    subtitle: formatPeriod(period),
    gaps: textsOf(blocking),
    sections: [
      ...(isBlank ? [UPLOAD_FORM] : []),
      {
        title: 'Filter',
        blocks: [searchForm(request.params), ...active, ...periodRemoval({ ...request, params })],
      },
      {
        title: `${formatCount(counts.total)} matching ${counts.total === 1 ? 'entry' : 'entries'}${merged}`,
        blocks: [...notes, ...results, paragraph(pages)],
      },
    ],
  };
}

/** Lists each condition that the form carries in a hidden field. */
async function removals(request: ViewRequest): Promise<Block[]> {
  const { params } = request;
  const others = otherConditions(params);
  const hasToken = others.some(
    ([name, value]) => name === 'token' || (name === 'where' && value.includes('"token"')),
  );
  const tokens = hasToken ? await TokenNames.read(request) : undefined;
  return others.map(([name, value]) => {
    const kept = new URLSearchParams(params);
    kept.delete(name, value);
    const condition = name === 'where' ? { allOf: filterIn(params).allOf } : { [name]: value };
    return removal(filterText(condition, tokens), hrefOf(kept));
  });
}

function periodRemoval({ params, period }: ViewRequest): Block[] {
  if (!hasFixedBounds(params)) return [];
  return [removal(`time from ${formatPeriod(period)}`, hrefOf(params, { period: presentPeriod(params) }))];
}

function removal(text: string, href: string): Block {
  return paragraph([code(text), ' ', { text: 'Remove', href }]);
}

/** An empty `kind` stands for no condition at all, because a blank address lists only key uses. */
function hrefOf(params: URLSearchParams, more: Record<string, string> = {}): string {
  const where = otherConditions(params).filter(([name]) => name === 'where');
  const conditions = [...conditionsIn(params), ...where];
  const kept: Condition[] = conditions.length > 0 ? conditions : [['kind', '']];
  return `/search?${new URLSearchParams([...kept, ...Object.entries(more)])}`;
}
