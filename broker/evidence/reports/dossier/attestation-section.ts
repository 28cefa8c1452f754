/** Lays out the section of a dossier that shows what the HSMs attest. */

import { code, joined, paragraph } from '../../document/builders.ts';
import type { Block, Inline } from '../../document/document.ts';
import { fields } from '../blocks.ts';
import { tokenName } from './assess.ts';
import { keyStatement, NO_PUBLIC_KEY, rootsOf } from './attestation-text.ts';
import {
  type Attestation,
  type AttestedKey,
  type AttestedVersion,
  UNKNOWN_DIGEST,
} from './attested-versions.ts';
import type { KeyFacts } from './collect.ts';

export function attestationBlocks(facts: KeyFacts, attestation: Attestation): Block[] {
  return [
    ...attestation.versions.flatMap((one) => versionBlocks(facts, one)),
    paragraph('The author of this dossier chose these roots. Check the evidence again with your own.'),
    { type: 'list', items: rootsOf(attestation) },
  ];
}

function versionBlocks(facts: KeyFacts, { version, keys }: AttestedVersion): Block[] {
  if (keys.length === 0) {
    return [fields({ [`Version ${version}`]: { text: NO_PUBLIC_KEY, tone: 'warning' } })];
  }
  return keys.map((key) =>
    fields({
      [`Version ${version}`]: { text: keyStatement(key), tone: key.isAttested ? 'good' : 'warning' },
      'Public key SHA-256': code(key.sha256),
      Tokens: key.serials.map((serial) => tokenName(facts, serial)).join(', '),
      'In the audit log': bindingOf(facts, version, key),
      Evidence: key.evidence.length > 0 ? joined(key.evidence.map(({ file }) => code(file))) : '',
    }),
  );
}

function bindingOf({ loggedKeys }: KeyFacts, version: number, { sha256 }: AttestedKey): Inline {
  const entry = loggedKeys.find((one) => one.version === version && one.sha256 === sha256);
  if (sha256 === UNKNOWN_DIGEST) return '';
  if (entry !== undefined) return { leaf: entry.leaf, log: entry.origin };
  return { text: 'no entry has this digest, so its evidence cannot be checked offline', tone: 'warning' };
}
