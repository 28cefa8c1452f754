/** Describes a search result with its verdict, and words that verdict for the CLI and the console. */

import { escapeHidden } from '../../../policy/names/display-text.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { originOf } from '../../audit/query/multi-log.ts';
import type { Approvers } from '../query/approvers.ts';
import type { Attribution } from '../query/attribution.ts';
import { isEmergencyUse } from '../query/emergency.ts';
import type { Finding, Verdict } from './lookup.ts';
import type { Reads } from './reads/reads.ts';

/** `detail` of `software-generation` entries, by `generationId`. */
export type Generations = Readonly<Record<string, Entry['detail']>>;

/** Returns the leaf index of the entry's runtime manifest, followed by `@ORIGIN` in a cluster. */
export const generationId = (entry: Entry): string =>
  [entry.generation, originOf(entry) ?? []].flat().join('@');

export const VERDICT_LABELS: Readonly<Record<Verdict, string>> = {
  made: 'made here',
  claimed: "made here (caller's claim)",
  'signature-only': 'SIGNATURE ONLY',
  'data-key-only': 'DATA KEY ONLY',
  'other-content': 'OTHER CONTENT',
  attempted: 'ATTEMPTED',
  'not-found': 'NOT FOUND',
  'not-opened': 'not opened',
  inconclusive: 'INCONCLUSIVE',
  opened: 'OPENED',
};

const EXPLANATIONS: Readonly<Partial<Record<Verdict, string>>> = {
  claimed: ': the broker signed a digest that the caller says it derived from this file',
  'signature-only': ': this broker produced a signature in this file, but the content was not checked',
  'data-key-only': ": this broker wrapped the envelope's data key, but the content was not checked",
  'other-content': ": this broker produced the signature, but not over the file's content",
  attempted: ': a token may have signed this content, but the broker released no signature',
};

export interface JudgedFinding extends Finding {
  /** False if the search may have missed the item, or found only a signature inside it. */
  readonly isConclusive: boolean;
  /** One for each of `entries`. */
  readonly attributions: readonly Attribution[];
  /** Present if the signature came out of a signed file, which may have changed since. */
  readonly uncheckedContent?: { readonly verifyWith: string };
  /** Present for a ciphertext or an envelope. */
  readonly reads?: Reads;
  /** A record's `id`. */
  readonly id?: string | undefined;
}

export function labelOf({ verdict, isConclusive, uncheckedContent }: JudgedFinding): string {
  if (verdict === 'not-found' && !isConclusive) return 'INCONCLUSIVE';
  if (verdict === 'made' && uncheckedContent) return 'made here (content not checked)';
  return VERDICT_LABELS[verdict];
}

/** Labels a table's row for one entry of the finding. */
export function useLabel(finding: JudgedFinding, entry: Entry | undefined): string {
  const isEmergency = entry !== undefined && isEmergencyUse(entry);
  return isEmergency ? `${labelOf(finding)}, emergency` : labelOf(finding);
}

/** Returns one note for each signed file whose signature was found. */
export function uncheckedText(findings: readonly JudgedFinding[]): string {
  const commands = new Set(findings.flatMap(({ uncheckedContent }) => uncheckedContent?.verifyWith ?? []));
  if (commands.size === 0) return '';
  const lines = [...commands].map((command) => `  ${escapeHidden(command)}\n`);
  return `\nThe content was not checked, and a signature can be copied into another file. To check it:\n${lines.join('')}`;
}

export function approversText(attribution: Approvers | undefined): string {
  const { approvers = [], unreadVotes = [] } = attribution ?? {};
  return [...approvers, ...unreadVotes.map((leaf) => `unknown (you cannot read entry ${leaf})`)].join(', ');
}

export function headingOf(finding: JudgedFinding): string {
  return `${escapeHidden(finding.name)}: ${verdictText(finding)}`;
}

export function verdictText(finding: JudgedFinding): string {
  return labelOf(finding) + (EXPLANATIONS[finding.verdict] ?? '');
}
