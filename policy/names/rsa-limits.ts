/**
 * Defines the limits on all RSA keys: bound keys, verification keys, approvers' keys and keys in certificates.
 *
 * The modulus is capped at 8192 bits, because untrusted peers choose it and verification cost is quadratic. The
 * exponent must be odd and in [65537, 2^256) (FIPS 186-5, section A.1.1): small ones turn padding bugs into forgeries.
 */
const MIN_RSA_BITS = 2048;
const MAX_RSA_BITS = 8192;
const MIN_RSA_EXPONENT = 65_537n;
const MAX_RSA_EXPONENT = 1n << 256n;

/** Returns the reason why the key is unacceptable, worded to follow "the RSA key", or undefined if it is valid. */
export function rsaProblem(modulusBits: number, exponent: bigint): string | undefined {
  if (modulusBits < MIN_RSA_BITS || modulusBits > MAX_RSA_BITS)
    return `has ${modulusBits} bits; it must have ${MIN_RSA_BITS} to ${MAX_RSA_BITS}`;
  if (exponent % 2n === 0n || exponent < MIN_RSA_EXPONENT || exponent >= MAX_RSA_EXPONENT)
    return `has the public exponent ${exponent < MAX_RSA_EXPONENT ? exponent : 'of more than 256 bits'}; it must be odd and 65537 or more`;
  return undefined;
}
