/** Verifies HSM vendors' key attestations against the user's roots, offline. */

import { CliError } from '../../common/errors/cli-error.ts';
import type { EvidenceFile, KeyAttestation } from './attestation.ts';
import type { Certificate } from './certificate.ts';
import { type Chain, outOfDate, type Statement, type Trust } from './chain.ts';
import { type FileContents, readEvidence, readRoots } from './evidence-files.ts';
import { lunaStatements, unpackedLunaStatements } from './luna.ts';
import { marvellStatement } from './marvell.ts';
import { unusable } from './refusals.ts';
import { SignatureChecker } from './signatures.ts';
import { yubihsmStatements } from './yubihsm.ts';

interface Verified {
  readonly attestations: KeyAttestation[];
  /** The verified chain of each statement. */
  readonly chains: readonly Chain[];
  /**
   * The keys whose only statement is a Luna's loose certificate in a file of other evidence. A stored dossier may
   * embed such a certificate unchecked, so it is no error if it is invalid or for another key.
   */
  readonly incidentalKeys: ReadonlySet<string>;
}

interface Outcome {
  readonly id: string;
  readonly chain: Chain;
  readonly attestation: KeyAttestation;
}

/**
 * Returns one result for each distinct statement in `files`, in the order of the files. An imported or exportable key
 * and an expired chain are results, not errors.
 * @param files statements and the certificates of their chains, in any order. None of them is trusted as a root.
 * @throws CliError with `EXIT.usage` for an unknown format, an exceeded limit, a missing root or certificate, or a file
 * that belongs to no statement; with `EXIT.unverified` for a wrong signature or a chain with a wrong role
 */
export function verifyAttestations(
  files: readonly EvidenceFile[],
  roots: readonly EvidenceFile[],
  now: Date,
): KeyAttestation[] {
  return verifyContents(readEvidence(files), readRoots(roots), now).attestations;
}

/** Like `verifyAttestations`, for files that were already read. */
export function verifyContents(
  contents: readonly FileContents[],
  roots: readonly FileContents[],
  now: Date,
): Verified {
  const checker = new SignatureChecker();
  const certificates = distinct(contents.flatMap((file) => [...file.certificates, ...file.bundles.flat()]));
  const statements = statementsIn(contents, certificates, checker);
  const unpacked = contents.map((file) => ({
    file,
    found: unpackedLunaStatements(file.certificates, certificates),
  }));
  const all = [...statements, ...unpacked.flatMap(({ found }) => found)];
  const attestedKeys = new Set(all.map(({ publicKeySha256 }) => publicKeySha256));
  const trust: Trust = {
    roots: distinct(roots.flatMap((file) => file.certificates)),
    now,
    checker,
    attestedKeys,
    attestedCertificates: certificates.filter(({ keySha256 }) => attestedKeys.has(keySha256)),
  };

  const outcomes = statements.map((statement) => outcomeOf(statement, trust));
  const otherChainKeys = chainKeysOf(outcomes);
  const requiredKeys = new Set(statements.map(({ publicKeySha256 }) => publicKeySha256));
  for (const { file, found } of unpacked) {
    if (belongs(file, otherChainKeys)) {
      outcomes.push(...found.flatMap((statement) => outcomeIfValid(statement, trust) ?? []));
      continue;
    }
    for (const statement of found) {
      requiredKeys.add(statement.publicKeySha256);
      outcomes.push(outcomeOf(statement, trust));
    }
  }
  const chainKeys = chainKeysOf(outcomes);
  for (const file of contents) checkBelongs(file, chainKeys);

  const results = new Map<string, KeyAttestation>();
  for (const { id, attestation } of outcomes) {
    if (!results.has(id)) results.set(id, attestation);
  }
  const order = contents.map(({ name }) => name);
  const attestations = [...results.values()].sort((a, b) => order.indexOf(a.file) - order.indexOf(b.file));
  const incidentalKeys = attestedKeys.difference(requiredKeys);
  return { attestations, chains: outcomes.map(({ chain }) => chain), incidentalKeys };
}

/** Drops the incidental statements that are for none of the `held` public keys. */
export function withoutOtherKeys(verified: Verified, held: readonly { readonly sha256: string }[]): Verified {
  const others = verified.incidentalKeys.difference(new Set(held.map(({ sha256 }) => sha256)));
  return {
    ...verified,
    attestations: verified.attestations.filter(({ publicKeySha256 }) => !others.has(publicKeySha256)),
    chains: verified.chains.filter(
      (chain) => !chain.certificates.some(({ keySha256 }) => others.has(keySha256)),
    ),
  };
}

function outcomeOf({ id, verify, ...statement }: Statement, trust: Trust): Outcome {
  const { chain, ...facts } = verify(trust);
  const root = { subject: chain.root.subject, sha256: chain.root.sha256 };
  return { id, chain, attestation: { ...statement, ...facts, root, outOfDate: outOfDate(chain, trust.now) } };
}

function outcomeIfValid(statement: Statement, trust: Trust): Outcome | undefined {
  try {
    return outcomeOf(statement, trust);
  } catch (error) {
    if (error instanceof CliError) return undefined;
    throw error;
  }
}

function chainKeysOf(outcomes: readonly Outcome[]): Set<string> {
  return new Set(outcomes.flatMap(({ chain }) => chain.certificates.map(({ keySha256 }) => keySha256)));
}

function statementsIn(
  contents: readonly FileContents[],
  certificates: readonly Certificate[],
  checker: SignatureChecker,
): Statement[] {
  const pool = distinct(contents.flatMap((file) => file.certificates));
  return contents.flatMap((file) => {
    if (file.marvell !== undefined) return [marvellStatement(file.name, file.marvell, certificates, checker)];
    return [
      ...file.bundles.flatMap((bundle) => lunaStatements(file.name, bundle)),
      ...yubihsmStatements(file.certificates, pool),
    ];
  });
}

/** A file of certificates belongs if one of them has a key of a verified chain, as those in Google's chain do. */
function belongs(file: FileContents, chainKeys: ReadonlySet<string>): boolean {
  if (file.marvell !== undefined || file.bundles.length > 0) return true;
  return file.certificates.some(({ keySha256 }) => chainKeys.has(keySha256));
}

function checkBelongs(file: FileContents, chainKeys: ReadonlySet<string>): void {
  if (belongs(file, chainKeys)) return;
  throw unusable(
    file.name,
    "holds no key attestation, and no certificate of an attestation's chain",
    'add the attestation that it belongs to, or leave it out; give a root with --attestation-root',
  );
}

function distinct(certificates: readonly Certificate[]): Certificate[] {
  return [...new Map(certificates.map((certificate) => [certificate.sha256, certificate])).values()];
}
