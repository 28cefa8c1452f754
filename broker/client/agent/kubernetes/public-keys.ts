/** Lists the keys that verify service account tokens, under every ID that a token may carry. */

import { createHash, createPublicKey, type KeyObject } from 'node:crypto';
import { pemBlocks } from '../../../common/text/pem.ts';
import { readPemSourceSync, shownPath } from '../../../common/text/secret-path.ts';
import type { WatchedVersion } from '../../client.ts';
import { UsageError } from '../core/settings.ts';

const KUBERNETES_CURVES = ['P-256', 'P-384', 'P-521'];

interface ListedKey {
  readonly keyId: string;
  readonly key: Buffer;
}

/** Names a key as kube-apiserver names those in its key files. */
export function bySpkiHash(publicKey: KeyObject): ListedKey {
  const key = publicKey.export({ type: 'spki', format: 'der' });
  return { keyId: createHash('sha256').update(key).digest('base64url'), key };
}

/** The broker sends no JWK of a version that verifiers must not trust. */
export function keysOf({ jwks }: WatchedVersion): ListedKey[] {
  return jwks.flatMap((jwk) => {
    const listed = bySpkiHash(createPublicKey({ key: jwk, format: 'jwk' }));
    return [{ ...listed, keyId: String(jwk['kid']) }, listed];
  });
}

/** Returns a file's keys, each with its RFC 7638 thumbprint. @throws UsageError */
export function readKeyFile(file: string): [thumbprint: string, key: ListedKey][] {
  try {
    const blocks = [...pemBlocks(readPemSourceSync(file))].filter(
      (block) => 'problem' in block || block.label !== 'EC PARAMETERS',
    );
    if (blocks.length === 0) throw new Error('it has no PEM key');
    return blocks.map((block) => {
      const key = 'problem' in block ? undefined : parseKey(block.label, block.body);
      if (key === undefined)
        throw new Error(`the block at line ${block.line} is not an RSA, P-256, P-384 or P-521 key`);
      const { crv, e, kty, n, x, y } = key.export({ format: 'jwk' });
      return [
        createHash('sha256').update(JSON.stringify({ crv, e, kty, n, x, y })).digest('base64url'),
        bySpkiHash(key),
      ];
    });
  } catch (error) {
    throw new UsageError(`--jwt-verify-key: cannot use ${shownPath(file)}: ${(error as Error).message}`);
  }
}

/** Accepts a public key, a private key or a certificate, as `--service-account-key-file` does. */
function parseKey(label: string, body = ''): KeyObject | undefined {
  try {
    const key = createPublicKey(`-----BEGIN ${label}-----\n${body}\n-----END ${label}-----`);
    const { kty, crv } = key.export({ format: 'jwk' });
    return kty === 'RSA' || KUBERNETES_CURVES.includes(crv ?? '') ? key : undefined;
  } catch {
    return undefined;
  }
}
