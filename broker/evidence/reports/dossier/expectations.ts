/** Compares a verified dossier with what its reader expects: the key's name, and the public keys that are in use. */

import { escapeHidden } from '../../../../policy/names/display-text.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { someOf } from '../../shared/lists.ts';
import type { Attestation } from './attested-versions.ts';
import { adviceOn, type Cause, causesText, distinctCauses } from './causes.ts';

export interface Expectations {
  readonly name: string | undefined;
  readonly publicKeys: readonly { readonly file: string; readonly sha256: string }[];
}

interface CheckedName {
  readonly name: string;
  /** The keys that the receipts are about. */
  readonly found: readonly string[];
  readonly isMet: boolean;
}

interface CheckedPublicKey {
  readonly file: string;
  readonly sha256: string;
  /** The versions that have this public key, such as `payments/jwt@2`. */
  readonly versions: readonly string[];
  readonly causes: readonly Cause[];
  readonly isMet: boolean;
}

interface Checked {
  readonly key: CheckedName | undefined;
  readonly publicKeys: readonly CheckedPublicKey[];
}

const NEW_DOSSIER = 'get a current dossier of the key that has this public key';

export function checkExpectations({ name, publicKeys }: Expectations, attestation: Attestation): Checked {
  return {
    key: name === undefined ? undefined : checkName(name, attestation),
    publicKeys: publicKeys.map(({ file, sha256 }) => checkPublicKey(file, sha256, attestation)),
  };
}

function checkName(name: string, { versions }: Attestation): CheckedName {
  const found = [...new Set(versions.map(({ key }) => key))];
  return { name, found, isMet: found.length === 1 && found[0] === name };
}

function checkPublicKey(file: string, sha256: string, attestation: Attestation): CheckedPublicKey {
  const holders = attestation.versions.filter(({ keys }) => keys.some((one) => one.sha256 === sha256));
  const matching = holders.flatMap(({ keys }) => keys).filter((one) => one.sha256 === sha256);
  const causes = distinctCauses(matching.flatMap((one) => one.causes));
  const versions = holders.map(({ key, version }) => `${key}@${version}`);
  return { file, sha256, versions, causes, isMet: versions.length > 0 && causes.length === 0 };
}

/** Returns a sentence for each kind of expectation that was given. */
export function expectationText({ key, publicKeys }: Checked): string[] {
  const sentences: string[] = [];
  if (key?.isMet === true) sentences.push(`They are about ${key.name}, as expected.`);
  if (key?.isMet === false) sentences.push(`But ${nameProblem(key)}.`);
  const unmet = publicKeys.filter(({ isMet }) => !isMet).length;
  if (unmet > 0) {
    sentences.push(`Expected public keys that are not attested: ${unmet} of ${publicKeys.length}.`);
  } else if (publicKeys.length > 0) sentences.push('Each expected public key is attested.');
  return sentences;
}

/** @throws CliError with exit code 4 for another key's dossier, and 5 if it lacks something that is expected */
export function requireExpected({ key, publicKeys }: Checked): void {
  if (key?.isMet === false) {
    const exitCode = key.found.length === 0 ? EXIT.incomplete : EXIT.unverified;
    throw new CliError(exitCode, nameProblem(key), { advice: `get the dossier of ${key.name}` });
  }
  const unmet = publicKeys.filter(({ isMet }) => !isMet);
  if (unmet.length === 0) return;
  const advice = unmet.flatMap(({ versions, causes }) =>
    versions.length === 0 ? NEW_DOSSIER : adviceOn(causes),
  );
  throw new CliError(EXIT.incomplete, escapeHidden(unmet.map(publicKeyProblem).join('; ')), {
    advice: [...new Set(advice)],
  });
}

function nameProblem({ name, found }: CheckedName): string {
  if (found.length === 0) return `the dossier's receipts show no version of ${name}`;
  const others = escapeHidden(someOf(found.filter((one) => one !== name)));
  if (found.includes(name)) return `the dossier's receipts are about ${others} as well as ${name}`;
  return `the dossier's receipts are about ${others}, not ${name}`;
}

function publicKeyProblem({ file, sha256, versions, causes }: CheckedPublicKey): string {
  const expected = `the expected public key with SHA-256 ${sha256}, from \`${file}\`,`;
  if (versions.length === 0) return `${expected} is in none of the dossier's receipts`;
  return `${expected} is not attested: ${someOf(versions)} (${causesText(causes)})`;
}
