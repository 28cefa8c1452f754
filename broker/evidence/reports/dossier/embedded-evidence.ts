/**
 * Encodes the statements and certificates that a dossier embeds. They are built from what was parsed, never from a
 * file's bytes, so nothing else in a file reaches the auditor.
 */

import { basename } from 'node:path';
import { encodeDer } from '../../../common/text/der.ts';
import { type EvidenceFile, MAX_EVIDENCE_BYTES } from '../../key-attestation/attestation.ts';
import type { Certificate } from '../../key-attestation/certificate.ts';
import type { Chain } from '../../key-attestation/chain.ts';
import { oid, TAG } from '../../key-attestation/der-values.ts';
import { type FileContents, readEvidence } from '../../key-attestation/evidence-files.ts';
import { isProofOfOrigin } from '../../key-attestation/luna.ts';

const DATA = oid('1.2.840.113549.1.7.1');
const SIGNED_DATA = oid('1.2.840.113549.1.7.2');

/**
 * Each result has the base name of the user's file. Its directory, and the names inside an archive, are left out.
 * @param chains the chains that were verified in `files`
 */
export function embeddedEvidence(files: readonly EvidenceFile[], chains: readonly Chain[]): EvidenceFile[] {
  const encoder = new PartEncoder(chains);
  const embedded = new Map<string, Buffer>();
  for (const file of files) {
    for (const bytes of readEvidence([file]).flatMap((contents) => encoder.encode(contents))) {
      embedded.set(unusedName(basename(file.name), embedded), bytes);
    }
  }
  return [...embedded].map(([name, bytes]) => ({ name, bytes }));
}

class PartEncoder {
  /** The chain of each Luna key below its root, by the digest of the key's certificate. */
  readonly #lunaChains = new Map<string, readonly Certificate[]>();
  /** The keys below the roots of the other chains. A loose certificate for any other key is left out. */
  readonly #looseKeys = new Set<string>();
  /** The digests of the loose certificates so far, each of which is embedded once. */
  readonly #seen = new Set<string>();

  constructor(chains: readonly Chain[]) {
    for (const { certificates } of chains) {
      const belowRoot = certificates.slice(0, -1);
      const [leaf] = belowRoot;
      if (leaf !== undefined && isProofOfOrigin(leaf)) this.#lunaChains.set(leaf.sha256, belowRoot);
      else for (const { keySha256 } of belowRoot) this.#looseKeys.add(keySha256);
    }
  }

  /** Returns the content of each file to embed. A Marvell attestation is signed as a whole, so it has nothing else. */
  encode({ marvell, bundles, certificates }: FileContents): Buffer[] {
    const unseen = certificates.filter(({ sha256 }) => !this.#seen.has(sha256));
    for (const { sha256 } of unseen) this.#seen.add(sha256);
    const parts = marvell === undefined ? [] : [marvell];
    parts.push(...bundles.map(pkcs7Of));
    // A dossier holds a Luna's chain as PKCS#7.
    for (const { sha256 } of unseen) {
      const chain = this.#lunaChains.get(sha256);
      if (chain !== undefined) parts.push(pkcs7Of(chain));
    }
    const loose = unseen.filter(({ keySha256 }) => this.#looseKeys.has(keySha256));
    if (loose.length > 0) parts.push(certificateFile(loose));
    return parts;
  }
}

/** Returns PEM, unless that makes the file too large to be read back. */
function certificateFile(certificates: readonly Certificate[]): Buffer {
  const text = certificates.map(pemOf).join('');
  if (text.length <= MAX_EVIDENCE_BYTES) return Buffer.from(text);
  return Buffer.concat(certificates.map(({ der }) => der));
}

function pemOf({ der }: Certificate): string {
  const lines = der.toString('base64').match(/.{1,64}/g) ?? [];
  return ['-----BEGIN CERTIFICATE-----', ...lines, '-----END CERTIFICATE-----', ''].join('\n');
}

/** Returns SignedData without content, CRLs or signers (RFC 2315, section 9.1). */
function pkcs7Of(certificates: readonly Certificate[]): Buffer {
  const identifier = (id: string): Buffer => encodeDer(TAG.oid, Buffer.from(id, 'hex'));
  const signedData = encodeDer(
    TAG.sequence,
    encodeDer(TAG.integer, Buffer.of(1)),
    encodeDer(TAG.set),
    encodeDer(TAG.sequence, identifier(DATA)),
    encodeDer(TAG.context0, ...certificates.map(({ der }) => der)),
    encodeDer(TAG.set),
  );
  return encodeDer(TAG.sequence, identifier(SIGNED_DATA), encodeDer(TAG.context0, signedData));
}

function unusedName(name: string, used: ReadonlyMap<string, unknown>): string {
  let candidate = name;
  for (let number = 2; used.has(candidate); number++) candidate = `${name} (${number})`;
  return candidate;
}
