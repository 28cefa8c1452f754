/** Gives the verdict on a key's attestation, for a dossier and for its offline check. */

import { escapeHidden } from '../../../../policy/names/display-text.ts';
import type { Entry } from '../../../audit/entry/entry-format.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { KeyAttestation } from '../../key-attestation/attestation.ts';
import { someOf } from '../../shared/lists.ts';
import { type Attestation, matchAttestations } from './attested-versions.ts';
import { adviceOn, CAUSES, causesText } from './causes.ts';
import type { KeyFacts } from './collect.ts';
import { keysInEntries, keysInFacts, versionsInEntries, versionsInFacts } from './public-keys.ts';

const MAX_NAMES = 5;

/**
 * @param entries the entries that the dossier has receipts for
 * @param evidence the statements that the dossier embeds, verified
 * @param facts what only the dossier's author knows. It can add a cause where a receipt is missing, and removes none.
 */
export function attestationVerdict(
  entries: readonly Entry[],
  evidence: readonly KeyAttestation[],
  facts?: KeyFacts,
): Attestation {
  const names = versionsInEntries(entries);
  const held = keysInEntries(entries);
  if (facts !== undefined) {
    names.push(...versionsInFacts(facts));
    held.push(...keysInFacts(facts));
  }
  return matchAttestations(names, held, evidence);
}

/** Names the versions that are not attested, grouped by their causes. */
export function unattestedText({ versions }: Attestation): string {
  if (versions.length === 0) return 'no version is known';
  const unattested = versions.filter(({ isAttested }) => !isAttested);
  const groups = [...Map.groupBy(unattested, ({ causes }) => causesText(causes))].map(([causes, group]) => {
    const names = group.map(({ key, version }) => `${key}@${version}`);
    return `${someOf(names, MAX_NAMES)} (${causes})`;
  });
  return escapeHidden(`not attested: ${groups.join('; ')}`);
}

/** Implements `--require-attestation`. @throws CliError with exit code 5 */
export function requireAttested(attestation: Attestation): void {
  const { isComplete, versions } = attestation;
  if (isComplete) return;
  const causes = versions.length === 0 ? [CAUSES.notLogged] : versions.flatMap((one) => one.causes);
  throw new CliError(
    EXIT.incomplete,
    `attestation is required for every version; ${unattestedText(attestation)}`,
    {
      advice: adviceOn(causes),
    },
  );
}
