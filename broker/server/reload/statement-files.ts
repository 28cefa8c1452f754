/** Reads the public keys or the Sigstore trusted root of a statement source. */

import { createPublicKey } from 'node:crypto';
import { withJsonMistake } from '../../base/pasted.ts';
import { messageOf } from '../../base/unknown.ts';
import type { FileCheckSettings } from '../../common/config/file-checks.ts';
import type { StatementSource } from '../../identity/statement/source.ts';
import { algorithmOfKey, WORKLOAD_KEYS } from '../../proto/key-signature.ts';
import { splitJsonObjects } from '../../proto/statements.ts';
import type { StatementConfig } from '../config/statements.ts';
import { readSourceFile } from './hardware-files.ts';

const MAX_KEYS = 16;
const MAX_ROOTS = 8;

/** @throws Error if the file is unusable */
export async function readStatementSource(
  { files: { trust: path }, ...settings }: StatementConfig,
  checks: FileCheckSettings,
): Promise<{ readonly source: StatementSource }> {
  const kind = settings.sigstore === undefined ? 'public-keys' : 'sigstore-root';
  return {
    source: { ...settings, ...parseStatementTrust(kind, await readSourceFile(kind, path, checks), path) },
  };
}

/** @throws Error for a wrong or half-written file */
export function parseStatementTrust(
  kind: 'public-keys' | 'sigstore-root',
  text: string,
  path: string,
): Pick<StatementSource, 'publicKeys' | 'trustedRoot'> {
  try {
    if (kind === 'public-keys') return { publicKeys: parsePublicKeys(text) };
    const roots = parseTrustedRoots(text);
    // Credentials and audited settings hold a digest of this value, so a single root stays unwrapped.
    return { publicKeys: [], trustedRoot: roots.length === 1 ? roots[0] : roots };
  } catch (cause) {
    const what = kind === 'public-keys' ? 'a file of public keys' : 'a file of Sigstore trusted roots';
    const why =
      cause instanceof SyntaxError
        ? withJsonMistake('it is not one JSON value, or one on each line', text)
        : messageOf(cause);
    throw new Error(`${path} is not ${what}: ${why}`, { cause });
  }
}

function parseTrustedRoots(text: string): unknown[] {
  const roots = splitJsonObjects(text).map((value) => JSON.parse(value));
  if (roots.length > MAX_ROOTS) throw new Error(`it has more than ${MAX_ROOTS} roots`);
  if (!roots.every((root) => root?.certificateAuthorities?.[0]?.certChain))
    throw new Error('a root has no `certificateAuthorities`');
  return roots;
}

function parsePublicKeys(text: string): string[] {
  const blocks = text.match(/-----BEGIN PUBLIC KEY-----[^-]+-----END PUBLIC KEY-----/g) ?? [];
  if (blocks.length !== text.match(/-----BEGIN/g)?.length || blocks.length > MAX_KEYS)
    throw new Error(`it must have 1 to ${MAX_KEYS} complete PEM blocks, all of type PUBLIC KEY`);
  return blocks.map((block) => {
    const key = createPublicKey(block);
    if (algorithmOfKey(key) === undefined) throw new Error(`each key must be ${WORKLOAD_KEYS}`);
    return key.export({ format: 'der', type: 'spki' }).toString('base64');
  });
}
