/** Recognizes the files that an output must not replace: the command's own inputs, and private keys. */

import { closeSync, fstatSync, openSync, readSync, statSync } from 'node:fs';

/** Enough for a key that follows a bundle of certificates. */
const HEAD_BYTES = 1 << 20;

/** PEM and its relatives (OpenSSH, SSH2, OpenPGP), also inside JSON; PuTTY; age; gpg-agent. */
const TEXT_KEY =
  /-BEGIN [\w ]*PRIVATE KEY|- BEGIN SSH2 [\w ]*PRIVATE KEY|^PuTTY-User-Key|^AGE-SECRET-KEY-|private-key\s*\(/m;

/** These match the first bytes in hex, and are too specific for a signature or a ciphertext to match by chance. */
const BINARY_KEYS = [
  // PKCS#8, PKCS#1, SEC 1 and PKCS#12 start with a version, and encrypted PKCS#8 with a password-based scheme.
  /^30([0-7].|80|81..|82.{4}|83.{6})(02010[013](02|04|30)|30(81)?..06..2a864886f70d01(05|0c))/,
  // An OpenPGP secret key packet: its header, then version 4 with RSA, DSA or a curve, or version 5 or 6.
  /^(94..|95.{4}|c5([0-9ab].|[cd]...))(04.{8}((0[1-3]|11)[0-4].[0f]{2}|1[236]0[5-9a]2[ab]|1[bc])|0[56].{10}0000)/,
  // Java's JKS and JCEKS.
  /^(feedfeed|cececece)0000/,
];

/** Reads only the start of a regular file. @throws a system error */
export function holdsPrivateKey(path: string): boolean {
  const buffer = Buffer.alloc(HEAD_BYTES);
  using opened = new DisposableStack();
  const head = buffer.subarray(0, readSync(opened.adopt(openSync(path, 'r'), closeSync), buffer));
  const hex = head.toString('hex', 0, 32);
  if (BINARY_KEYS.some((form) => form.test(hex))) return true;
  const raw = head.toString('latin1');
  const isUtf16 = /^(fffe|feff|..00..00|00..00..)/.test(hex);
  // Text ends at a zero byte, so an archive that contains a key is not itself a key.
  const [text = ''] = (isUtf16 ? raw.replaceAll('\0', '') : raw).split('\0', 1);
  const isJwk = text.includes('"kty"') && /"(d|k|priv)"\s*:/.test(text);
  return isJwk || TEXT_KEY.test(text);
}

/** Is the same for every path and descriptor of one regular file, and undefined for anything else. */
export function fileId(file: string | number): string | undefined {
  try {
    const options = { bigint: true } as const;
    const status = typeof file === 'number' ? fstatSync(file, options) : statSync(file, options);
    return status.isFile() ? `${status.dev}:${status.ino}` : undefined;
  } catch {
    return undefined;
  }
}
