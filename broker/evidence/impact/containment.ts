/** Decides whether a compromise is contained. `audit impact`, both reports and the console all show this verdict. */

import { concat, type Text } from '../../common/advice.ts';
import { type Assessment, supportedBy } from '../../incident/impact/assessment.ts';
import { restrictionsText } from '../../incident/impact/enforcement.ts';
import type { SuspectKind, SuspectReport } from '../../incident/impact/report.ts';
import { isOpen, mustBeWithdrawn } from './next-steps.ts';
import { trustSteps } from './remaining-trust.ts';

export interface Containment {
  readonly verdict: 'contained' | 'not-contained' | 'unknown';
  /** The verdict in sentences, with its causes and assumptions. */
  readonly containment: Text;
}

/** The log records no step that ends these. */
const UNCONFIRMABLE: readonly SuspectKind[] = ['ca', 'firmware', 'module', 'generation', 'peer'];

/** Says whether the attacker can still use the broker, or has output that the broker accepts. */
export function containmentOf(assessment: Assessment): Containment {
  const { suspects, keys, search, records, containmentUnknown = [], containmentAssumes = [] } = assessment;
  const decided = (verdict: Containment['verdict'], text: Text): Containment => ({
    verdict,
    containment: concat([text, ...suspects.flatMap(assumptionOf)], ' '),
  });
  const causes = causesOf(assessment);
  if (causes.length > 0) return decided('not-contained', `Not contained: ${causes.join('; ')}.`);

  const why = containmentUnknown.length > 0 ? [': ', concat(containmentUnknown, '; ')] : [];
  const unknown = decided(
    'unknown',
    concat(['The log does not show whether this is contained', ...why, '.']),
  );
  if (suspects.some(isOpen)) return unknown;
  const isTrusted = validIn(assessment) > 0 || trustSteps(keys).length > 0 || records.forged.count > 0;
  const elsewhere = isTrusted ? ", but other systems may still accept the attacker's results" : '';
  const provided =
    containmentAssumes.length > 0
      ? [' This assumes that ', concat(containmentAssumes, ', and that '), '.']
      : [];
  return supportedBy(search, {
    complete: decided('contained', concat([`Contained at the broker${elsewhere}.`, ...provided])),
    uncertain: unknown,
    incomplete: unknown,
  });
}

export function validIn({ certificates, sshCertificates, jwts }: Assessment): number {
  return certificates.count + sshCertificates.count + jwts.count;
}

function causesOf({ suspects, logins, keys, unenforced }: Assessment): string[] {
  const byMember = Map.groupBy(unenforced, ({ member }) => member);
  const causes = new Set([
    ...[...byMember].map(([member, lacking]) => `${member} does not enforce ${restrictionsText(lacking)}`),
    ...suspects.filter((one) => isOpen(one) && !UNCONFIRMABLE.includes(one.kind)).map(whyOpen),
    ...suspects
      .filter(({ frozen, isKeyUsable }) => frozen && isKeyUsable)
      .map(({ kind, name }) => `the key of ${kind} ${name} still works`),
    ...logins
      .filter(({ status }) => status === 'valid')
      .map(({ isCa }) =>
        isCa ? 'a subordinate CA can still issue identities' : 'a derived login still works',
      ),
  ]);
  if (keys.some(mustBeWithdrawn)) causes.add('an affected key is not withdrawn');
  return [...causes];
}

function whyOpen({ kind, name, unfrozenClaims, wasUnfrozen, unfrozenCredentials }: SuspectReport): string {
  if (wasUnfrozen && unfrozenCredentials?.count) {
    return `${kind} ${name} was unfrozen, and its earlier credentials work unless they have expired`;
  }
  return `${unfrozenClaims ? 'the claim of' : kind} ${name} is not frozen`;
}

function assumptionOf(suspect: SuspectReport): string[] {
  const { kind, name, recovery, wasUnfrozen, frozen } = suspect;
  if (recovery === undefined) {
    const isResolved = wasUnfrozen && !frozen && !isOpen(suspect) && kind !== 'key';
    return isResolved ? [`This assumes that ${kind} ${name} was safe again when it was unfrozen.`] : [];
  }
  const unseen = recovery.isCutOff ? '' : ', and that the log shows all of them';
  return [
    `The owner got ${name} back at ${recovery.at.replace(/\.\d+Z$/, 'Z')}.`,
    `This assumes that the issuer has revoked the old credentials${unseen}.`,
  ];
}
