/** The Entry view: one audit entry in full. */

import { claimSubject } from '../../../../policy/names/claim-name.ts';
import type { Entry } from '../../../audit/entry/entry-format.ts';
import { evidenceOf, type Field, valuesOf } from '../../../audit/query/dimensions.ts';
import { lastmileLine } from '../../../common/command-hint.ts';
import { describeContext } from '../../audit/query/entry-table.ts';
import type { Document, Inline } from '../../document/document.ts';
import { formatTime } from '../../document/format.ts';
import { leafIn } from './entry-links.ts';
import * as part from './parts.ts';
import type { ViewRequest } from './view.ts';

type Fields = (readonly [name: string, value: Inline])[];

const LABELS: Readonly<Partial<Record<Field, string>>> = {
  kind: 'Kind',
  operation: 'Operation',
  version: 'Key version',
  algorithm: 'Algorithm',
  performed: 'Performed',
  reason: 'Reason',
  rule: 'Rule',
  onBehalfOf: 'On behalf of',
  peer: 'Address',
  credential: 'Credential',
  token: 'Token',
  approval: 'Approval',
  policy: 'Policy',
};

export async function entry(request: ViewRequest): Promise<Document> {
  const leaf = leafIn(request.params, 'leaf');
  const { entries, prunedBefore, logSize } = await part.entryAt(request, leaf);
  const found = entries[0]?.entry;
  const title = `Entry #${leaf}`;
  if (found === undefined) {
    const why =
      leaf >= logSize
        ? 'is beyond the end of this log'
        : leaf < prunedBefore
          ? 'was pruned'
          : "is outside your role's scope";
    return {
      title,
      gaps: [],
      sections: [{ blocks: [{ type: 'notice', tone: 'warning', text: `This entry ${why}.` }] }],
    };
  }
  return {
    title,
    gaps: [],
    sections: [
      { blocks: [{ type: 'fields', fields: entryFields(request, found) }] },
      {
        title: 'Record',
        blocks: [
          { type: 'details', summary: 'All fields as JSON', text: JSON.stringify(found, null, 2) },
          part.commandBlock(
            request,
            'Verify that the entry is in the signed log',
            lastmileLine`audit show ${leaf}`,
          ),
        ],
      },
    ],
  };
}

export function entryFields(request: ViewRequest, entry: Entry): Fields {
  const hex = (digest = ''): string => Buffer.from(digest, 'base64url').toString('hex');
  const values: [string, string][] = [
    ...Object.entries(LABELS).map(([field, label]): [string, string] => [
      label,
      valuesOf(entry, field as Field).join(', '),
    ]),
    ["Caller's claim", describeContext(entry.callerContext)],
    ['Input SHA-256', hex(entry.input?.sha256)],
    ['Output SHA-256', hex(entry.output?.sha256)],
    ['Detail', entry.detail === undefined ? '' : JSON.stringify(entry.detail)],
  ];
  return [
    ['Time', [`${formatTime(entry.time, 'second')} `, { leaf: entry.leaf }]],
    ['Outcome', part.outcomeBadge(entry)],
    ['Caller', part.workloadLink(request, entry.subject)],
    ...(entry.key ? [['Key', part.keyLink(request, entry.key)] as const] : []),
    ...values.filter(([, text]) => text !== '').map(([label, text]) => [label, part.code(text)] as const),
    ...evidenceFields(entry, request.link),
  ];
}

/** Each claim links to the impact of a compromise of everything that has it. */
export function evidenceFields(entry: Entry, link: ViewRequest['link']): Fields {
  return (evidenceOf(entry) ?? []).flatMap(
    ({ kind, issuer, sub, claims = {} }): Fields => [
      ['Evidence', [`${kind} from ${issuer}: `, part.code(`${sub ?? ''}`)]],
      ...Object.entries(claims).map(([name, value]) => {
        const measurement = claimSubject(`${issuer}`, name, `${value}`);
        return [
          `Claim ${name}`,
          { ...part.code(`${value}`), href: link('/impact', { measurement }) },
        ] as const;
      }),
    ],
  );
}
