/** Verifies a Thales Luna public key confirmation (PKC), a chain in which an extended key usage names each role. */

import { hash } from 'node:crypto';
import { encodeDer } from '../../common/text/der.ts';
import type { Certificate } from './certificate.ts';
import { buildChain, type Chain, type Role, type Shape, type Statement, type Trust } from './chain.ts';
import { oid, TAG } from './der-values.ts';
import { unusable, unverified } from './refusals.ts';

const EXTENDED_KEY_USAGE = oid('2.5.29.37');
/** Four bytes, little-endian. */
const SERIAL = oid('1.3.6.1.4.1.12383.2.1');

/** A role whose certificate has exactly this one of Thales's usages. */
function role(usage: number, name: string): Role {
  const id = Buffer.from(oid(`1.3.6.1.4.1.12383.1.${usage}`), 'hex');
  const expected = encodeDer(TAG.sequence, encodeDer(TAG.oid, id));
  return {
    name,
    fits: ({ extensions }) => extensions.get(EXTENDED_KEY_USAGE)?.value.equals(expected) === true,
  };
}

const PROOF_OF_ORIGIN = role(13, "a key's proof of origin");
const RSA_CHAIN: Shape = [
  role(12, "a Luna's device authentication certificate"),
  role(8, "a Luna's hardware origin certificate"),
  role(7, "Thales's manufacturing integrity certificate"),
  role(1, 'the Luna RSA root'),
];
const EC_CHAIN: Shape = [role(15, "a Luna's ECC hardware origin certificate"), role(14, 'the Luna ECC root')];

const WHOLE_PKC =
  'give the whole PKC; for an RSA key, export it in the Chrysalis-ITS format, because TC-TrustCenter does not reach the root';

export function isProofOfOrigin(certificate: Certificate): boolean {
  return PROOF_OF_ORIGIN.fits(certificate);
}

/** @param pkc the certificates of one PKCS#7 structure, which holds the whole chain */
export function lunaStatements(file: string, pkc: readonly Certificate[]): Statement[] {
  const leaves = pkc.filter(isProofOfOrigin);
  if (leaves.length === 0) {
    throw unusable(file, "has an unknown format: it is PKCS#7, but holds no Luna key's proof of origin");
  }
  return leaves.map((leaf) =>
    statementOf(leaf, (trust) => {
      const chain = chainOf(leaf, pkc, trust);
      checkNothingElse(pkc, chain, trust);
      return chain;
    }),
  );
}

/**
 * Returns the statements of PKCs that were taken apart, as by `openssl pkcs7 -print_certs`.
 * @param pool every certificate that was given
 */
export function unpackedLunaStatements(
  certificates: readonly Certificate[],
  pool: readonly Certificate[],
): Statement[] {
  return certificates
    .filter(isProofOfOrigin)
    .map((leaf) => statementOf(leaf, (trust) => chainOf(leaf, pool, trust)));
}

function statementOf(leaf: Certificate, findChain: (trust: Trust) => Chain): Statement {
  return {
    id: hash('sha256', leaf.signedBytes),
    format: 'luna',
    file: leaf.file,
    publicKeySha256: leaf.keySha256,
    verify(trust) {
      const chain = findChain(trust);
      const deviceSerial = serialOf(leaf);
      const device = deviceSerial === undefined ? 'Thales Luna' : `Thales Luna, serial ${deviceSerial}`;
      return { chain, device, deviceSerial, isGenerated: true, isExportable: undefined };
    },
  };
}

function chainOf(leaf: Certificate, pool: readonly Certificate[], trust: Trust): Chain {
  const shape = leaf.key.asymmetricKeyType === 'rsa' ? RSA_CHAIN : EC_CHAIN;
  return buildChain({ file: leaf.file, starts: [leaf], shapes: [shape], pool, advice: WHOLE_PKC }, trust);
}

/** Besides its chain, a PKC may hold only another issue of the root. */
function checkNothingElse(
  pkc: readonly Certificate[],
  { certificates, root }: Chain,
  { checker }: Trust,
): void {
  for (const certificate of pkc) {
    if (certificates.some(({ sha256 }) => sha256 === certificate.sha256)) continue;
    if (checker.isIssueOf(certificate, root)) continue;
    throw unverified(certificate.file, `it holds "${certificate.subject}", which is no part of its chain`);
  }
}

function serialOf({ extensions }: Certificate): string | undefined {
  const value = extensions.get(SERIAL)?.value;
  return value?.length === 4 ? String(value.readUInt32LE()) : undefined;
}
