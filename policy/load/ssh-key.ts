/** Parses SSH's binary encoding (RFC 4251, section 5) and public keys. The policy loader and the signature verifier share it. */

/** The message completes "the key …" or "the signature …". */
export class SshFormatError extends Error {
  override readonly name = 'SshFormatError';
}

export class SshReader {
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  raw(length: number): Uint8Array {
    if (length > this.#bytes.length - this.#at) throw new SshFormatError('is truncated');
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }

  uint32(): number {
    return this.raw(4).reduce((value, byte) => value * 256 + byte, 0);
  }

  string(): Uint8Array {
    return this.raw(this.uint32());
  }

  /** Reads Latin-1 text. */
  text(length: number = this.uint32()): string {
    return Array.from(this.raw(length), (byte) => String.fromCharCode(byte)).join('');
  }

  /** Reads a canonical positive mpint and returns its magnitude. */
  positive(maxBytes: number): Uint8Array {
    const bytes = this.string();
    if (bytes.length === 0 || bytes[0]! >= 0x80)
      throw new SshFormatError('has a number that is not positive');
    if (bytes[0] === 0 && (bytes.length === 1 || bytes[1]! < 0x80))
      throw new SshFormatError('has a number with leading zeros');
    const magnitude = bytes[0] === 0 ? bytes.subarray(1) : bytes;
    if (magnitude.length > maxBytes) throw new SshFormatError('has a number that is too long');
    return magnitude;
  }

  end(): void {
    if (this.#at !== this.#bytes.length) throw new SshFormatError('has trailing data');
  }
}

export const SSH_CURVES = {
  'ecdsa-sha2-nistp256': { name: 'nistp256', crv: 'P-256', bytes: 32, hash: 'sha256' },
  'ecdsa-sha2-nistp384': { name: 'nistp384', crv: 'P-384', bytes: 48, hash: 'sha384' },
  'ecdsa-sha2-nistp521': { name: 'nistp521', crv: 'P-521', bytes: 66, hash: 'sha512' },
  'sk-ecdsa-sha2-nistp256@openssh.com': { name: 'nistp256', crv: 'P-256', bytes: 32, hash: 'sha256' },
} as const;
export type SshCurveType = keyof typeof SSH_CURVES;

/** The members of the key's JWK, as bytes. */
type KeyMaterial =
  | { readonly kty: 'OKP'; readonly crv: 'Ed25519'; readonly x: Uint8Array }
  | { readonly kty: 'EC'; readonly crv: string; readonly x: Uint8Array; readonly y: Uint8Array }
  | { readonly kty: 'RSA'; readonly e: Uint8Array; readonly n: Uint8Array };

export interface SshKey {
  readonly type: SshCurveType | 'ssh-ed25519' | 'sk-ssh-ed25519@openssh.com' | 'ssh-rsa';
  /** The base64 field of the line. */
  readonly encoded: string;
  /** The decoded field, which a signature also embeds. */
  readonly blob: Uint8Array;
  readonly material: KeyMaterial;
  /** The relying party of a FIDO key. */
  readonly application: string | undefined;
}

/** Parses an option-free authorized_keys line (RFC 4253, section 6.6; PROTOCOL.u2f). @throws SshFormatError */
export function parseSshKey(line: string): SshKey {
  const [type = '', encoded = ''] = line.trim().split(/[ \t]+/);
  const blob = fromBase64(encoded);
  const reader = new SshReader(blob);
  if (reader.text() !== type) throw new SshFormatError('has a type prefix that does not match its data');
  const material = readMaterial(type, reader);
  const application = type.startsWith('sk-') ? reader.text() : undefined;
  if (application === '') throw new SshFormatError('is a FIDO key without an application');
  reader.end();
  return { type: type as SshKey['type'], encoded, blob, material, application };
}

const RFC_4716 = /^---- BEGIN SSH2 PUBLIC KEY ----\n((?:[^\n]*\n)*)---- END SSH2 PUBLIC KEY ----$/;

/** Converts an RFC 4716 public key to an OpenSSH line, and returns other text unchanged. @throws SshFormatError */
export function asSshKeyLine(text: string): string {
  if (!text.trimStart().startsWith('---- BEGIN SSH2 PUBLIC KEY')) return text;
  const lines = text
    .trim()
    .split(/\r\n?|\n/)
    .map((line) => line.trim());
  // A header has a colon, and a backslash continues it on the next line.
  const content = RFC_4716.exec(lines.join('\n'))?.[1]?.replaceAll('\\\n', '') ?? '';
  const encoded = content.replace(/^(?:[^:\n]+:[^\n]*\n)*/, '').replaceAll('\n', '');
  if (!/^[A-Za-z0-9+/]+=*$/.test(encoded))
    throw new SshFormatError('is not one complete RFC 4716 public key');
  const type = new SshReader(fromBase64(encoded)).text();
  if (!/^[!-~]+$/.test(type)) throw new SshFormatError('has an invalid type');
  return `${type} ${encoded}`;
}

function fromBase64(text: string): Uint8Array {
  try {
    if (/^\S+$/.test(text)) return Uint8Array.fromBase64(text);
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
  }
  throw new SshFormatError('is not an OpenSSH public key line');
}

function readMaterial(type: string, reader: SshReader): KeyMaterial {
  if (type === 'ssh-rsa') return { kty: 'RSA', e: reader.string(), n: reader.string() };
  if (type === 'ssh-ed25519' || type === 'sk-ssh-ed25519@openssh.com')
    return { kty: 'OKP', crv: 'Ed25519', x: reader.string() };
  if (!Object.hasOwn(SSH_CURVES, type))
    throw new SshFormatError(
      'has an unsupported type; use ssh-ed25519, ecdsa-sha2-nistp256, -384 or -521, ssh-rsa, or their sk- variants',
    );
  const { name, crv, bytes } = SSH_CURVES[type as SshCurveType];
  if (reader.text() !== name) throw new SshFormatError('has a curve that does not match its type');
  const point = reader.string();
  if (point[0] !== 4 || point.length !== 1 + 2 * bytes)
    throw new SshFormatError(`is not an uncompressed point on ${crv}`);
  return { kty: 'EC', crv, x: point.subarray(1, 1 + bytes), y: point.subarray(1 + bytes) };
}

interface SshCertificate {
  readonly serial: bigint;
  /** The bytes that the CA signed. */
  readonly signed: Uint8Array;
  /** The CA's signature blob. */
  readonly signature: Uint8Array;
}

/** Parses the line of a -cert.pub file (PROTOCOL.certkeys), without verifying it. @throws SshFormatError */
export function parseSshCertificate(line: string): SshCertificate {
  const blob = fromBase64(line.trim().split(/[ \t]+/)[1] ?? '');
  const reader = new SshReader(blob);
  const type = reader.text().replace('-cert-v01@openssh.com', '');
  const isFido = type.startsWith('sk-');
  reader.string(); // The nonce.
  readMaterial(isFido ? `${type}@openssh.com` : type, reader);
  if (isFido) reader.string();
  const serial = BigInt(`0x${reader.raw(8).toHex()}`);
  // Skip the type; the key ID and principals; the validity; both option lists, a reserved field and the CA's key.
  for (const length of [4, undefined, undefined, 16, undefined, undefined, undefined, undefined])
    reader.raw(length ?? reader.uint32());
  const signature = reader.string();
  reader.end();
  return { serial, signed: blob.subarray(0, -4 - signature.length), signature };
}
