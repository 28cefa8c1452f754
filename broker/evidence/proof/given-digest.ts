/** Parses the digest that a gate checks in place of a file. */

import { HASH_BYTES, type HashName } from '../../../hsm-adapters/algorithms.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';

export interface GivenDigest {
  readonly hash: HashName;
  readonly digest: Buffer;
}

const HASHES: readonly HashName[] = ['sha256', 'sha384', 'sha512'];
const HEX = /^[0-9a-f]*$/i;
const HASH_PREFIX = /^(?:sha[\d-]+|md5|blake\d\w*)[:=-]/i;
/** A second reference, or an option, must not hide in the part that the gate does not check. */
const IMAGE_NAME = /^[\w[][\w.:/[\]-]*$/;

/** Accepts `HEX`, `HASH:HEX` and `IMAGE@HASH:HEX`. @throws CliError with exit code 2 */
export function parseGivenDigest(text: string): GivenDigest {
  if (HEX.test(text)) return parseBareHex(text);
  const at = text.indexOf('@');
  if (at >= 0) {
    if (!IMAGE_NAME.test(text.slice(0, at))) throw malformed(text, 'one image name must precede the `@`');
    return parsePrefixed(text, text.slice(at + 1));
  }
  if (HASH_PREFIX.test(text)) return parsePrefixed(text, text);
  if (/^\w{64,}$/.test(text)) throw malformed(text, 'it is not hexadecimal');
  throw new CliError(EXIT.usage, `\`${text}\` has no digest, and a tag can be moved to another image`, {
    advice: 'resolve the tag once, then verify and deploy IMAGE@sha256:HEX',
  });
}

function parseBareHex(text: string): GivenDigest {
  const hash = HASHES.find((name) => 2 * HASH_BYTES[name] === text.length);
  if (hash === undefined) throw malformed(text, `it has ${text.length} hex digits, not 64, 96 or 128`);
  return { hash, digest: Buffer.from(text, 'hex') };
}

function parsePrefixed(text: string, prefixed: string): GivenDigest {
  const hash = HASHES.find((name) => prefixed.startsWith(`${name}:`));
  if (hash === undefined) throw malformed(text, 'a digest starts with sha256:, sha384: or sha512:');
  const hex = prefixed.slice(hash.length + 1);
  if (!HEX.test(hex)) throw malformed(text, 'it is not hexadecimal');
  const digits = 2 * HASH_BYTES[hash];
  if (hex.length !== digits) throw malformed(text, `it has ${hex.length} hex digits, not ${digits}`);
  return { hash, digest: Buffer.from(hex, 'hex') };
}

function malformed(text: string, why: string): CliError {
  return new CliError(EXIT.usage, `malformed digest \`${text}\`: ${why}`, {
    advice: 'give sha256:HEX, or IMAGE@sha256:HEX',
  });
}

export function formatDigest({ hash, digest }: GivenDigest): string {
  return `${hash}:${digest.toString('hex')}`;
}

/** The exit code is 2, because a digest that cannot be checked shows no tampering. */
export function fileNeeded(message: string): CliError {
  return new CliError(EXIT.usage, message, {
    advice: 'name the file instead of --by-digest; the file of an image is its raw manifest',
  });
}
