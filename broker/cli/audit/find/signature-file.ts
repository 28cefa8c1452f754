/** Reads the signatures in a file, and says by which digests the log would know each. */

import { z } from 'zod';
import { ecdsaFromDer, FACTS, normaliseEcdsa, sha256Text } from '../../../keys/algorithms.ts';

interface FileSignature {
  /** `output.sha256` of its entry is one of these: a file says neither its encoding nor its curve. */
  readonly digests: readonly string[];
  /** What it claims to be over, where the file has that too. */
  readonly content?: Uint8Array | undefined;
}

const CURVES = Object.values(FACTS).flatMap(({ curve }) => curve ?? []);
const [SEQUENCE, BIT_STRING] = [0x30, 0x03];
const envelopeSchema = z.object({
  payload: z.string(),
  payloadType: z.string(),
  signatures: z.array(z.object({ sig: z.string() })),
});

/**
 * Of a bare signature (raw or DER; binary, hex or base64), a compact JWS, a DSSE envelope, or a certificate, CRL or
 * certificate request (DER, or the first of a PEM file). None: it is no such file.
 */
export function signaturesIn(file: Buffer): FileSignature[] {
  const text = file.toString('latin1').trim();
  const [, pem] = /-----BEGIN [A-Z0-9 ]+-----([^-]*)-----END /.exec(text) ?? [];
  const structure = signedStructure(pem === undefined ? file : Buffer.from(pem, 'base64'));
  if (structure !== undefined) return [structure];
  const [, header, payload, signature] = /^([\w-]+)\.([\w-]*)\.([\w-]+)$/.exec(text) ?? [];
  if (signature !== undefined) {
    // Without a payload it is detached (RFC 7515, appendix F).
    const content = payload === '' ? undefined : Buffer.from(`${header}.${payload}`);
    return [{ digests: digestsOf(Buffer.from(signature, 'base64url')), content }];
  }
  if (/^\{\s*"\w+"\s*:/.test(text)) return envelopeSignatures(text);
  const bare = text.replace(/\s/g, '');
  const forms = /^[!-~]*$/.test(bare) ? [] : [file];
  if (/^[\w+/-]+={0,2}$/.test(bare)) forms.push(Buffer.from(bare, 'base64'));
  if (/^[0-9a-f]+$/i.test(bare)) forms.push(Buffer.from(bare, 'hex'));
  const digests = forms.filter(({ length }) => length >= 64).flatMap(digestsOf);
  return digests.length === 0 ? [] : [{ digests }];
}

/** Of an ECDSA signature the log has the digest of r‖min(s, n−s), whichever form the caller got. */
function digestsOf(signature: Buffer): string[] {
  const normalised = CURVES.flatMap((curve) => {
    const raw = signature.length === 2 * curve.bytes ? signature : ecdsaFromDer(signature, curve.bytes);
    return raw === undefined ? [] : [normaliseEcdsa(raw, curve)];
  });
  return [signature, ...normalised].map(sha256Text);
}

function envelopeSignatures(text: string): FileSignature[] {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
  }
  const { data } = envelopeSchema.safeParse(value);
  if (data === undefined) return [];
  const { payloadType: type, signatures } = data;
  const payload = Buffer.from(data.payload, 'base64');
  // The pre-authentication encoding of DSSE, "Signature Definition".
  const content = Buffer.concat([Buffer.from(`DSSEv1 ${type.length} ${type} ${payload.length} `), payload]);
  return signatures.map(({ sig }) => ({ digests: digestsOf(Buffer.from(sig, 'base64')), content }));
}

/** SEQUENCE { to be signed, algorithm, BIT STRING }: RFC 5280, sections 4.1 and 5.1, and RFC 2986. */
function signedStructure(der: Buffer): FileSignature | undefined {
  const whole = element(der, 0, SEQUENCE);
  const signed = whole && element(der, whole.start, SEQUENCE);
  const algorithm = signed && element(der, signed.end, SEQUENCE);
  const bits = algorithm && element(der, algorithm.end, BIT_STRING);
  if (bits?.end !== der.length) return undefined;
  return {
    digests: digestsOf(der.subarray(bits.start + 1)),
    content: der.subarray(whole!.start, signed!.end),
  };
}

/** Where the content of the DER element at that offset lies; undefined when there is none with that tag. */
function element(der: Buffer, at: number, tag: number): { start: number; end: number } | undefined {
  const first = der[at + 1] ?? 0;
  const lengthBytes = Math.max(0, first - 0x80);
  const start = at + 2 + lengthBytes;
  if (der[at] !== tag || lengthBytes > 4 || start > der.length) return undefined;
  return { start, end: start + (lengthBytes === 0 ? first : der.readUIntBE(at + 2, lengthBytes)) };
}
