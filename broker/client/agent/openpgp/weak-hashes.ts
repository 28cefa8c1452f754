/** Finds self-signatures whose hashes sqv, and so apt 3, rejects (RFC 9580, section 9.5). */

import { Certificate, type Component, nameOf } from './components.ts';
import { readSignature, type Signature, SUBPACKET, TAG, TYPE, typeOf } from './packets.ts';
import { type CertifiedKey, hexFingerprint, keyExpiry } from './public-keys.ts';
import { currentSignature, type History } from './self-signatures.ts';

const WEAK_HASHES: Readonly<Record<number, string>> = { 1: 'MD5', 2: 'SHA-1', 3: 'RIPEMD-160' };
const DAY_SECONDS = 86_400;

export function weakHashOf({ hashId }: Signature): string | undefined {
  return WEAK_HASHES[hashId];
}

/** Returns the hash of a signing subkey's signature on its primary key, unless `binding` has a strong one. */
export function weakBackSignature(binding: Signature): string | undefined {
  try {
    const hashes = [...binding.hashed, ...binding.unhashed]
      .filter((one) => typeOf(one) === SUBPACKET.embeddedSignature)
      .map((one) => weakHashOf(readSignature(one.subarray(1))));
    return hashes.includes(undefined) ? undefined : hashes[0];
  } catch {
    // A malformed back-signature has no hash to judge.
    return undefined;
  }
}

/** Returns a warning with the cure if sqv would reject what `key` signs. `all` are the keys of `file`. */
export function weakHashWarning(
  key: CertifiedKey,
  all: readonly CertifiedKey[],
  file: string,
): string | undefined {
  const [primary = key] = key.certificate;
  const copies = all.filter(({ body }) => body.equals(primary.body)).map((one) => one.certificate);
  const weakness = weaknessOf(new Certificate(primary, copies), key);
  if (weakness === undefined) return undefined;
  const expiry = keyExpiry({ ...primary, certificate: key.certificate }, all);
  // The agent may not import the broker's command builder.
  const path = file.startsWith('-') ? `./${file}` : file;
  const quoted = `'${path.replaceAll("'", "'\\''")}'`;
  const cure = `lastmile-agent openpgp certificate --public-key ${quoted} --local-user '${hexFingerprint(primary)}!' --expires ${expiresOption(expiry)} --output renewed.asc`;
  return `warning: sqv and apt 3 will reject this signature, because ${weakness}. Renew the certificate with \`${cure}\`, publish it, and sign again`;
}

/** sqv ignores weak self-signatures, so one strong one is enough for the primary key, and one for a subkey. */
function weaknessOf(certificate: Certificate, key: CertifiedKey): string | undefined {
  const history = readableHistory(certificate);
  const strong: History = new Map(
    [...history].map(([component, signatures]) => [component, signatures.filter((one) => !weakHashOf(one))]),
  );
  const valid = [...history.keys()].filter(isPartOfPrimary).filter((one) => currentSignature(history, one));
  if (!valid.some((one) => currentSignature(strong, one))) {
    const hash = valid
      .flatMap((one) => history.get(one) ?? [])
      .map(weakHashOf)
      .findLast(Boolean);
    if (hash !== undefined) return `the self-signatures of ${nameOf(certificate.primary)} use ${hash}`;
  }
  if (key.tag !== TAG.subkey) return undefined;
  const subkey = certificate.component(key);
  const bindings = history.get(subkey)?.filter(({ type }) => type === TYPE.subkeyBinding) ?? [];
  const problems = bindings.map((binding) => bindingWeakness(binding, subkey));
  return problems.includes(undefined) ? undefined : problems.at(-1);
}

function bindingWeakness(binding: Signature, subkey: Component): string | undefined {
  const hash = weakHashOf(binding);
  if (hash !== undefined) return `the binding of ${nameOf(subkey)} uses ${hash}`;
  const backHash = weakBackSignature(binding);
  return backHash && `the back-signature of ${nameOf(subkey)} uses ${backHash}`;
}

function isPartOfPrimary({ subject }: Component): boolean {
  return subject.tag === TAG.key || subject.tag === TAG.userId;
}

/** Leaves out damaged components, because a warning must not stop a signature. */
function readableHistory(certificate: Certificate): History {
  return new Map(
    certificate.components.flatMap((component) => {
      try {
        return [[component, certificate.unverifiedSelfSignatures(component)] as const];
      } catch {
        return [];
      }
    }),
  );
}

/** Rounds up, so that the cure never shortens the certificate's life. */
function expiresOption(expiry: number): string {
  if (expiry === Infinity) return 'never';
  return new Date(Math.ceil(expiry / DAY_SECONDS) * DAY_SECONDS * 1000).toISOString().slice(0, 10);
}
