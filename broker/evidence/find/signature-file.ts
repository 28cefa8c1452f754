/** Extracts the signatures from a file and computes the digests under which the audit log would record them. */

import { z } from 'zod';
import {
  parseSshCertificate,
  SSH_CURVES,
  type SshCurveType,
  SshFormatError,
  SshReader,
} from '../../../policy/load/ssh-key.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { derElement } from '../../common/text/der.ts';
import { ecdsaFromDer, FACTS, normaliseEcdsa, sha256Text } from '../../keys/algorithms.ts';
import { derItems, SEQUENCE, textIn } from '../shared/der-items.ts';
import { jsonDocuments } from '../shared/json-documents.ts';
import { CMS_LABELS } from './signed-files/cms.ts';
import { openPgpSignatures } from './signed-files/openpgp-signatures.ts';

interface FileSignature {
  /** Candidates for `output.sha256`. There are several because a file states neither its encoding nor its curve. */
  readonly digests: readonly string[];
  /** The bytes that the signature claims to cover, if the file contains them. */
  readonly content?: Uint8Array | undefined;
  /** The bytes have the shape of no bare signature, so they may be an unknown container with one inside. */
  readonly isOpaque?: boolean;
}

const CURVES = Object.values(FACTS).flatMap(({ curve }) => curve ?? []);
/** Raw ECDSA and EdDSA, and ML-DSA. */
const FIXED_LENGTHS = [64, 96, 132, 2420, 3309, 4627];
const RSA_LENGTHS = [256, 384, 512];
/** EIP-155 puts the chain id into the recovery id. */
const MAX_RECOVERY_ID_BYTES = 8;
const BIT_STRING = 0x03;
/** Base64 of the shortest signature, 64 bytes. Encoders wrap lines before this length. */
const MIN_SIGNATURE_CHARACTERS = 86;
const envelopeSchema = z.object({
  payload: z.string(),
  payloadType: z.string(),
  signatures: z.array(z.object({ sig: z.string() })),
});

/**
 * Reads bare signatures (raw or DER; binary, hex or base64), compact JWSs, DSSE envelopes, OpenPGP, X.509 and SSH
 * certificates, CRLs and CSRs. Returns none for other files, and throws for a truncated one. `onLeftOut` receives each
 * unsigned item. CMS blocks are left to `signedFileIn`.
 */
export function signaturesIn(
  file: Buffer,
  name = 'the file',
  onLeftOut: (item: string) => void = () => undefined,
): FileSignature[] {
  const ofEach = <T>(items: readonly T[], noun: string, read: (item: T) => FileSignature[] | undefined) =>
    items.flatMap((item, i) => {
      const signatures = read(item);
      if (signatures?.length === 0) onLeftOut(`${noun} ${i + 1}`);
      return signatures ?? [];
    });
  const openPgp = openPgpSignatures(file, name);
  if (openPgp) return openPgp.map(({ forms, content }) => ({ digests: forms.flatMap(digestsOf), content }));
  const items = derItems(file, name);
  if (items.some(({ label, der }) => label !== undefined || signedStructure(der).length > 0)) {
    return ofEach(items, 'block', ({ label = '', der }) =>
      CMS_LABELS.includes(label) ? undefined : signedStructure(der),
    );
  }
  const text = textIn(file, name)
    ?.replaceAll(/^[ \t]*#[ -~]*$/gm, '')
    .trim();
  if (text !== undefined && /^(?:\[\s*)?\{\s*"\w+"\s*:/.test(text))
    return ofEach(jsonDocuments(text, name).flat(), 'JSON item', envelopeSignatures);
  // The comment of an SSH certificate may be in any encoding.
  const sshText = text ?? file.toString('latin1');
  if (/^(?:sk-)?(?:ssh|ecdsa)-\S+[ \t]+AAAA/.test(sshText)) {
    return ofEach(linesOf(sshText), 'item', sshCertificateSignatures);
  }
  if (text === undefined || !/^[\s!-~]*$/.test(text))
    return file.length < 64 ? [] : [{ digests: digestsOf(file), isOpaque: !isBareSignature(file) }];
  const lines = linesOf(text);
  const isWrapped = lines.some(({ length }) => length < MIN_SIGNATURE_CHARACTERS) && !text.includes('.');
  return ofEach(isWrapped ? text.split(/(?<==)\n(?!=)|\n\s*\n/) : lines, 'item', textSignatures);
}

/** Splitting on white space around each line break would take quadratic time. */
function linesOf(text: string): string[] {
  const lines = text.split('\n').map((line) => line.trim());
  return lines.length === 1 ? lines : lines.filter((line) => line !== '');
}

function textSignatures(text: string): FileSignature[] {
  const [, header, payload, signature] = /^([\w-]+)\.([\w-]*)\.([\w-]+)$/.exec(text) ?? [];
  if (signature !== undefined) {
    // An empty payload means detached content (RFC 7515, appendix F).
    const content = payload === '' ? undefined : Buffer.from(`${header}.${payload}`);
    return [{ digests: digestsOf(Buffer.from(signature, 'base64url')), content }];
  }
  const bare = text.replace(/\s/g, '');
  const forms: Buffer[] = [];
  if (/^[\w+/-]+={0,2}$/.test(bare)) forms.push(Buffer.from(bare, 'base64'));
  const [, hex] = /^(?:0x)?([0-9a-f]+)$/i.exec(bare) ?? [];
  if (hex !== undefined) forms.push(Buffer.from(hex, 'hex'));
  const digests = forms.filter(({ length }) => length >= 64).flatMap(digestsOf);
  return digests.length === 0 ? [] : [{ digests, isOpaque: !forms.some(isBareSignature) }];
}

function sshCertificateSignatures(line: string): FileSignature[] {
  if (!/^\S+-cert-v01@openssh\.com\s/.test(line)) return [];
  try {
    const { signed, signature } = parseSshCertificate(line);
    const reader = new SshReader(signature);
    const algorithm = reader.text();
    let raw = Buffer.from(reader.string());
    if (Object.hasOwn(SSH_CURVES, algorithm)) {
      const { bytes } = SSH_CURVES[algorithm as SshCurveType];
      const numbers = new SshReader(raw);
      const padded = () => Buffer.concat([Buffer.alloc(bytes), numbers.positive(bytes)]).subarray(-bytes);
      raw = Buffer.concat([padded(), padded()]);
    }
    return [{ digests: digestsOf(raw), content: signed }];
  } catch (error) {
    if (!(error instanceof SshFormatError)) throw error;
    throw new CliError(EXIT.usage, `an SSH certificate ${error.message}`, {
      advice: 'check it with ssh-keygen -L',
    });
  }
}

/** For ECDSA, the log has the digest of r‖min(s, n−s), whichever form the caller received. */
export function digestsOf(signature: Buffer): string[] {
  const normalised = CURVES.flatMap((curve) => {
    const raw = signature.length === 2 * curve.bytes ? signature : ecdsaFromDer(signature, curve.bytes);
    return raw === undefined ? [] : [normaliseEcdsa(raw, curve)];
  });
  return [...new Set([signature, ...normalised, ...walletForms(signature)].map(sha256Text))];
}

function isBareSignature(bytes: Buffer): boolean {
  if ([...FIXED_LENGTHS, ...RSA_LENGTHS].includes(bytes.length)) return true;
  if (walletForms(bytes).length > 0) return true;
  return CURVES.some((curve) => ecdsaFromDer(bytes, curve.bytes) !== undefined);
}

/** Wallets add to a secp256k1 signature: a recovery id before, after or inside r‖s, or a sighash type after DER. */
function walletForms(signature: Buffer): Uint8Array[] {
  const curve = FACTS.ES256K.curve!;
  const added = signature.length - 2 * curve.bytes;
  const forms: (Uint8Array | undefined)[] = [ecdsaFromDer(signature.subarray(0, -1), curve.bytes)];
  // EIP-2098 keeps the recovery id in the top bit of s.
  if (added === 0)
    forms.push(
      Buffer.from(signature).fill(signature.readUInt8(curve.bytes) & 0x7f, curve.bytes, curve.bytes + 1),
    );
  if (added === 1) forms.push(signature.subarray(1));
  if (added >= 1 && added <= MAX_RECOVERY_ID_BYTES) forms.push(signature.subarray(0, -added));
  return forms.flatMap((form) => (form ? [normaliseEcdsa(form, curve)] : []));
}

function envelopeSignatures(value: unknown): FileSignature[] {
  const { data } = envelopeSchema.safeParse(value);
  if (data === undefined) return [];
  const { payloadType: type, signatures } = data;
  const payload = Buffer.from(data.payload, 'base64');
  // The pre-authentication encoding of DSSE, "Signature Definition".
  const content = Buffer.concat([Buffer.from(`DSSEv1 ${type.length} ${type} ${payload.length} `), payload]);
  return signatures.map(({ sig }) => ({ digests: digestsOf(Buffer.from(sig, 'base64')), content }));
}

/** SEQUENCE { to be signed, algorithm, BIT STRING }: RFC 5280, sections 4.1 and 5.1, and RFC 2986. */
function signedStructure(der: Buffer): FileSignature[] {
  const whole = derElement(der, 0, SEQUENCE);
  const signed = whole && derElement(der, whole.start, SEQUENCE);
  const algorithm = signed && derElement(der, signed.end, SEQUENCE);
  const bits = algorithm && derElement(der, algorithm.end, BIT_STRING);
  if (bits === undefined || bits.end !== whole?.end) return [];
  const signature = der.subarray(bits.start + 1, bits.end);
  return [{ digests: digestsOf(signature), content: der.subarray(whole.start, signed!.end) }];
}
