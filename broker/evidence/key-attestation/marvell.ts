/** Verifies a Marvell LiquidSecurity attestation, as Google Cloud HSM gives it, against the manufacturer's chain. */

import { hash } from 'node:crypto';
import type { Certificate } from './certificate.ts';
import { buildChain, type Shape, type Statement, vouchedByAttestedKey } from './chain.ts';
import { readPrivateKey, SIGNATURE_BYTES } from './marvell-attributes.ts';
import { reading, unusable, unverified } from './refusals.ts';
import { RSA_SHA256, type SignatureChecker } from './signatures.ts';

/** These certificates have no extensions, so their common names carry the role and the card's serial number. */
const PARTITION = /^HSM:([\w.-]{1,64}):PARTN:(\d{1,10})(?:,|$)/;
const CARD = /^HSM:([\w.-]{1,64})(?:,|$)/;
const ROOTS = ['localca.liquidsecurity.cavium.com', 'cavium-liquidsecurity-ls2'];

const SHAPE: Shape = [
  { name: "Marvell's certificate of the card", fits: ({ commonName }) => CARD.test(commonName) },
  { name: "Marvell's LiquidSecurity root", fits: ({ commonName }) => ROOTS.includes(commonName) },
];

const ADVICE =
  "also give the manufacturer's chain of this key version with --attestation; the owner's chain, such as Google's, proves nothing alone";

/**
 * An attestation does not name its signer, so every partition is tried. Nothing is parsed until one has signed it.
 * @param certificates every certificate that was given
 */
export function marvellStatement(
  file: string,
  bytes: Buffer,
  certificates: readonly Certificate[],
  checker: SignatureChecker,
): Statement {
  const signedBytes = bytes.subarray(0, -SIGNATURE_BYTES);
  const signed = { signedBytes, algorithm: RSA_SHA256, signature: bytes.subarray(-SIGNATURE_BYTES) };
  const hasSigned = ({ key }: Certificate): boolean => checker.isSignedBy(signed, key);
  const partitions = certificates.filter(({ commonName }) => PARTITION.test(commonName));
  const signingKey = [...new Map(partitions.map((one) => [one.keySha256, one])).values()].find(hasSigned);
  if (signingKey === undefined) {
    const signer = certificates.find(hasSigned);
    if (signer !== undefined) throw unverified(file, `"${signer.subject}" signed it, and is not a partition`);
    if (partitions.length === 0) throw unusable(file, 'lacks the certificate of its partition', ADVICE);
    throw unverified(
      file,
      'its signature is wrong, or is by a partition whose certificate was not given',
      ADVICE,
    );
  }
  const { publicKeySha256, ...properties } = reading(file, () => readPrivateKey(signedBytes));
  return {
    id: hash('sha256', signedBytes),
    format: 'marvell',
    file,
    publicKeySha256,
    verify(trust) {
      if (trust.attestedKeys.has(signingKey.keySha256)) throw vouchedByAttestedKey(file);
      const starts = partitions.filter(({ keySha256 }) => keySha256 === signingKey.keySha256);
      const pool = certificates.filter((certificate) => !isOwnersCard(certificate));
      const chain = buildChain({ file, starts, shapes: [SHAPE], pool, advice: ADVICE }, trust);
      const [partition, card] = chain.certificates;
      const [, deviceSerial, number] = PARTITION.exec(partition?.commonName ?? '') ?? [];
      if (deviceSerial !== CARD.exec(card?.commonName ?? '')?.[1]) {
        throw unverified(file, 'its partition names another card than the one that certified it');
      }
      const device = `Marvell LiquidSecurity, serial ${deviceSerial}, partition ${number}`;
      return { chain, device, deviceSerial, ...properties };
    },
  };
}

/** The card's owner certifies the card's key under a root of its own, but could certify any key in the same way. */
function isOwnersCard({ commonName, issuerCommonName }: Certificate): boolean {
  return CARD.test(commonName) && !ROOTS.includes(issuerCommonName);
}
