/** Reads the public keys in a file, in the forms in which their users have them. */

import { createPublicKey, type KeyObject, type webcrypto, X509Certificate } from 'node:crypto';
import { asSshKeyLine } from '../../../../policy/load/ssh-key.ts';
import { parseSshPublicKey } from '../../../approvals/signatures/ssh-wire.ts';
import { publicKeyOfJwk } from '../../../base/jwk.ts';
import { jsonMistake } from '../../../base/pasted.ts';
import { publicKeySha256 } from '../../../common/crypto/public-key-digest.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { parseCertificate } from '../../../evidence/key-attestation/certificate.ts';
import { derItems, textIn } from '../../../evidence/shared/der-items.ts';
import { readFileBytes } from '../../input/files.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable } from '../../shared/output.ts';

const MAX_FILE_BYTES = 1024 * 1024;
const PRIVATE_KEY = 'it holds a private key';
const PRIVATE_MEMBERS = ['d', 'k', 'priv'];
/** A JWK, an OpenSSH line or an RFC 4716 block. The PEM reader would skip each as text. */
const OTHER_FORMS = /"kty"|(?:ssh|ecdsa)-\S+\s+AAAA|BEGIN SSH2/;
const MIXED = 'it mixes PEM with keys in another format, which need their own file';
const FORMS = 'give public keys or certificates as PEM or DER, a JWK, a JWKS, or OpenSSH public key lines';

/**
 * Returns at least one digest. Anything unreadable in the file is an error, because skipping a key would pass a dossier
 * that lacks it.
 * @throws CliError with exit code 2
 */
export async function readPublicKeyDigests(context: CliContext, file: string): Promise<string[]> {
  const bytes = await readFileBytes(context, file, MAX_FILE_BYTES);
  try {
    const keys = publicKeysIn(bytes);
    if (keys.length === 0) throw new Error('it has none');
    return keys.map(publicKeySha256);
  } catch (cause) {
    const problem = printable((cause as Error).message);
    throw new CliError(EXIT.usage, `cannot read the public keys in \`${printable(file)}\`: ${problem}`, {
      advice: FORMS,
      cause,
    });
  }
}

function publicKeysIn(bytes: Buffer): KeyObject[] {
  const text = textIn(bytes, 'it')?.trim() ?? '';
  if (text.startsWith('{')) return jwksIn(text).map(keyOfJwk);
  if (/BEGIN [A-Z0-9 ]*PRIVATE KEY/.test(text)) throw new Error(PRIVATE_KEY);
  const items = derItems(bytes, 'it');
  if (items.length > 0 && OTHER_FORMS.test(text)) throw new Error(MIXED);
  if (items.length > 0) return withoutIssuers(items.map(({ label, der }) => itemOf(label, der)));
  const lines = asSshKeyLine(text).split(/\s*\n\s*/);
  return lines
    .filter((line) => line !== '' && !line.startsWith('#'))
    .map((line) => decoded('a line', () => parseSshPublicKey(line).key));
}

/** Replaces a decoder's message, which can quote the file or name an OpenSSL routine. */
function decoded<T>(what: string, decode: () => T): T {
  try {
    return decode();
  } catch (cause) {
    throw new Error(`${what} is damaged, or is in no supported format`, { cause });
  }
}

function jwksIn(text: string): webcrypto.JsonWebKey[] {
  const mistake = jsonMistake(text);
  if (mistake !== undefined) throw new Error(`its JSON is damaged: ${mistake}`);
  return decoded('its JSON', () => {
    const document = JSON.parse(text);
    return [...(document.keys ?? [document])].map((jwk) => ({ ...jwk }));
  });
}

function keyOfJwk(jwk: webcrypto.JsonWebKey): KeyObject {
  if (PRIVATE_MEMBERS.some((member) => member in jwk)) throw new Error(PRIVATE_KEY);
  return decoded('a JWK', () => publicKeyOfJwk(jwk));
}

function itemOf(label: string | undefined, der: Buffer): KeyObject | X509Certificate {
  return decoded(label === undefined ? 'its DER' : `its ${label} block`, () => {
    if (label === 'RSA PUBLIC KEY') return createPublicKey({ key: der, format: 'der', type: 'pkcs1' });
    try {
      return createPublicKey({ key: der, format: 'der', type: 'spki' });
    } catch {
      return new X509Certificate(parseCertificate(der, '').der);
    }
  });
}

/** A certificate often comes with its chain, whose keys belong to the CAs. */
function withoutIssuers(items: readonly (KeyObject | X509Certificate)[]): KeyObject[] {
  const certificates = items.filter((item) => item instanceof X509Certificate);
  const isIssuer = ({ subject, publicKey }: X509Certificate): boolean =>
    certificates.some(
      (one) => one.issuer === subject && !one.publicKey.equals(publicKey) && one.verify(publicKey),
    );
  return items.flatMap((item) => {
    if (!(item instanceof X509Certificate)) return [item];
    return isIssuer(item) ? [] : [item.publicKey];
  });
}
