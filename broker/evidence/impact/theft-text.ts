/** Words what a thief did and what is shown apart from it, alike for the terminal, the reports and the console. */

import { concat, type Text } from '../../common/advice.ts';
import type { Assessment } from '../../incident/impact/assessment.ts';
import type { AffectedKey } from '../../incident/impact/report.ts';
import { formatCount, formatTime } from '../document/format.ts';
import { someOf } from '../shared/lists.ts';
import { nextSteps } from './next-steps.ts';
import type { Compromise, Theft } from './theft.ts';

export const OTHER_USE = "The workload's other use";
export const OTHER_STEPS = "If the other use was the thief's too";

const LIST = new Intl.ListFormat('en-GB');

const counted = (count: number, noun: string): string =>
  `${formatCount(count)} ${noun}${count === 1 ? '' : 's'}`;

/** Returns the part of an assessment that an answer starts with. */
export function leadingPart(compromise: Compromise): Assessment {
  return compromise.theft?.impact ?? compromise;
}

/** Returns, for example, `The stolen credential made 21 signatures and 200 decryptions.` */
export function theftSentence(theft: Theft): string {
  const { uses, signed, decrypted, maced, encrypted, search, peers } = theft.impact;
  const addresses = someOf(
    peers.listed.map(({ peer }) => peer),
    3,
    peers.count,
  );
  const isCopy = theft.ownerAddresses.length > 0;
  const who = `${isCopy ? 'copy of the ' : ''}${credentialsText(theft)}`;
  const place = isCopy && addresses !== '' ? ` from ${addresses}` : '';
  if (uses === 0) return `No key use of the ${who} was found in this period.`;
  const kinds = { signature: signed, decryption: decrypted, MAC: maced, encryption: encrypted };
  const named = Object.entries(kinds).filter(([, { count }]) => count > 0);
  const rest = named.reduce((left, [, { count }]) => left - count, uses);
  const parts = named.map(([noun, { count }]) => counted(count, noun));
  if (rest > 0) parts.push(counted(rest, parts.length > 0 ? 'further key use' : 'key use'));
  return `The ${who} made ${search.extent === 'incomplete' ? 'at least ' : ''}${LIST.format(parts)}${place}.`;
}

function credentialsText({ basis, credentials: { length } }: Theft): string {
  const noun = basis === 'selected' ? 'credential' : `${basis} credential`;
  return length === 1 ? noun : counted(length, noun);
}

/** Says what the leading figures leave out, or why they cannot. */
export function apartSentences({ theft, notToldApart, earlierMisuseSince }: Compromise): string[] {
  return [
    ...(theft === undefined ? [] : otherUseSentences(theft)),
    notToldApart && `The thief cannot be told from the owner, so every use counts: ${notToldApart}.`,
    earlierMisuseSince &&
      `A sign of misuse precedes this period: assess it from ${formatTime(earlierMisuseSince)}.`,
  ].filter((sentence) => sentence !== undefined);
}

function otherUseSentences({ other, ownerAddresses, mayIncludeOwner }: Theft): (string | undefined)[] {
  const how =
    ownerAddresses.length > 0
      ? `from its earlier addresses (${someOf(ownerAddresses)}) or with other credentials`
      : 'with other credentials';
  return [
    mayIncludeOwner ? "Uses before the first finding count too, and may be the owner's." : undefined,
    `Apart from that, the workload made ${counted(other.uses, 'key use')} ${how}.`,
    other.suspectUses > 0
      ? `Further suspect credentials made ${formatCount(other.suspectUses)} of them, so assess the whole workload.`
      : undefined,
  ];
}

/** Says what the verdict covers, if that is more than the leading figures. */
export function scopedVerdict({ theft }: Compromise, containment: Text): Text {
  if (theft === undefined || theft.basis === 'selected') return containment;
  const whole = concat(['For the whole workload: ', containment]);
  if (theft.alone === undefined) return whole;
  return concat([`For the ${credentialsText(theft)}: `, theft.alone.containment, ' ', whole]);
}

/** Returns the steps that the leading figures need, and those that only the other use adds. */
export function stepsApart(
  compromise: Compromise,
  stepsOf: (assessment: Assessment) => Text[] = nextSteps,
): { readonly first: Text[]; readonly other: Text[] } {
  const first = stepsOf(leadingPart(compromise));
  const known = new Set(first.map(String));
  return { first, other: stepsOf(compromise).filter((step) => !known.has(String(step))) };
}

/** Returns the key versions that the other use harms more than the thief did. */
export function otherKeys({ keys, theft }: Compromise): AffectedKey[] {
  if (theft === undefined) return [];
  const idOf = ({ key, version, harm }: AffectedKey): string => `${key}@${version} ${harm}`;
  const known = new Set(theft.impact.keys.map(idOf));
  return keys.filter((one) => !known.has(idOf(one)));
}
