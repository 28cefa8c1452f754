/** The Entry view: one audit entry in full. */

import { claimSubject } from '../../../policy/names/claim-name.ts';
import { describeDigest } from '../../audit/entry/digests.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { activationAuthor } from '../../audit/entry/policy-author.ts';
import { evidenceOf, type Field, valuesOf } from '../../audit/query/dimensions.ts';
import { logsOf } from '../../audit/query/multi-log.ts';
import { performedText } from '../../audit/query/rejections.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { code, command, type Fields, fields, notice } from '../../evidence/document/builders.ts';
import type { Block, Document } from '../../evidence/document/document.ts';
import { formatTime } from '../../evidence/document/format.ts';
import { keyLink, viewLink, workloadLink } from '../../evidence/document/links.ts';
import { windowBefore } from '../../evidence/impact/theft-window.ts';
import { describeContext } from '../../evidence/query/entry-outcome.ts';
import { TokenNames } from '../../evidence/query/token-names.ts';
import { leafIn } from './entry-links.ts';
import * as part from './parts.ts';
import type { ViewRequest } from './view.ts';

const LABELS: Readonly<Partial<Record<Field, string>>> = {
  kind: 'Kind',
  operation: 'Operation',
  encryption: 'Encryption context',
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

export async function entry({ client, log, params }: ViewRequest): Promise<Document> {
  const leaf = leafIn(params, 'leaf');
  const origin = params.get('log') ?? undefined;
  const { entries, prunedBefore, logSize } = await part.entryAt(log, leaf, origin);
  const found = entries[0]?.entry;
  const title = `Entry #${leaf}${origin ? ` of ${origin}` : ''}`;
  if (found === undefined) {
    const why =
      leaf >= logSize
        ? 'is beyond the end of this log'
        : leaf < prunedBefore
          ? 'was pruned'
          : "is outside your role's scope";
    return { title, gaps: [], sections: [{ blocks: [notice('warning', `This entry ${why}.`)] }] };
  }
  const address = logsOf(log).find((one) => one.origin === origin)?.address;
  const show = address
    ? lastmileLine`audit show ${leaf} --control ${address}`
    : lastmileLine`audit show ${leaf}`;
  const record: Block[] = [
    { type: 'details', summary: 'All fields as JSON', text: JSON.stringify(found, null, 2) },
    command('Verify that the entry is in the signed log', show),
  ];
  const sections = [
    { blocks: [entryFields(found, await TokenNames.read({ log, client }))] },
    { title: 'Record', blocks: record },
  ];
  return { title, gaps: [], sections };
}

function fieldText(entry: Entry, name: Field, tokens: TokenNames): string {
  if (name === 'token') {
    return valuesOf(entry, name)
      .map((serial) => tokens.nameOf(serial))
      .join(', ');
  }
  const text = valuesOf(entry, name).join(', ');
  return name === 'performed' ? performedText(text, entry.reason) : text;
}

/** Returns the author of the policy that the entry activates, or an empty string for any other entry. */
function policyAuthor({ kind, operation, decision, detail = {} }: Entry): string {
  const isActivation = kind === 'policy' && operation === 'activate' && decision === 'allow';
  return isActivation ? activationAuthor(detail).join('') : '';
}

/** @param more follows the caller and the key */
export function entryFields(entry: Entry, tokens: TokenNames, more: Fields = []): Block {
  const values: (readonly [string, string])[] = [
    ...Object.entries(LABELS).map(
      ([name, label]) => [label, fieldText(entry, name as Field, tokens)] as const,
    ),
    ['Author', policyAuthor(entry)],
    ["Caller's claim", describeContext(entry.callerContext)],
    ['Input SHA-256', describeDigest(entry.input)],
    ['Output SHA-256', describeDigest(entry.output)],
    ['Detail', entry.detail === undefined ? '' : JSON.stringify(entry.detail)],
  ];
  return fields([
    ['Time', [`${formatTime(entry.time, 'second')} `, part.citation(entry)]],
    ['Outcome', part.outcomeBadge(entry)],
    ['Caller', workloadLink(entry.subject)],
    ...(entry.key ? [['Key', keyLink(entry.key)] as const] : []),
    ...more,
    ...values
      .filter(([, text]) => text !== '')
      .map(
        ([label, text]) =>
          [
            label,
            code(text, label === LABELS.credential ? impactLink(entry, { credential: text }) : undefined),
          ] as const,
      ),
    ...evidenceFields(entry),
  ]);
}

/** Each claim links to the impact of a compromise of everything that has it. */
export function evidenceFields(entry: Entry): Fields {
  return (evidenceOf(entry) ?? []).flatMap(
    ({ kind, issuer, sub, claims = {} }): Fields => [
      ['Evidence', [`${kind} from ${issuer}: `, code(`${sub ?? ''}`)]],
      ...Object.entries(claims).map(([name, value]) => {
        const measurement = claimSubject(`${issuer}`, name, `${value}`);
        return [`Claim ${name}`, code(`${value}`, impactLink(entry, { measurement }))] as const;
      }),
    ],
  );
}

function impactLink({ time }: Entry, stolen: Readonly<Record<string, string>>): string {
  return viewLink('/impact', { ...stolen, since: windowBefore(time) });
}
