/** Builds the `key-proof` entries that record a public key without a self-test. */

import type { EntryDraft } from '../audit/entry/entry.ts';
import { CATALOG_RECORD } from '../audit/entry/entry-details.ts';
import { sameBytes } from '../common/crypto/same-bytes.ts';
import type { KeyVersion, TokenObject } from './key-catalog.ts';
import { publicKeyDetail } from './public-keys.ts';

export function catalogRecord(version: KeyVersion, object: TokenObject): EntryDraft {
  return {
    kind: 'key-proof',
    subject: 'lastmile',
    operation: CATALOG_RECORD,
    key: version.name,
    version: version.version,
    decision: 'allow',
    // No token was asked, so no reader of the log may take this entry for a self-test.
    reason: 'TOKEN_UNREACHABLE',
    performed: 'no',
    detail: { token: object.tokenSerial, ...publicKeyDetail(object) },
  };
}

/**
 * A new version is self-tested before it is stored. If it is not stored, its number goes to another key, so these
 * entries withdraw the public keys that its self-tests have logged.
 * @param stored the version that the catalog has under that number, such as another broker's
 */
export function withdrawals(attempt: KeyVersion, stored: KeyVersion | undefined): EntryDraft[] {
  const isStored = ({ publicKey }: TokenObject): boolean =>
    stored?.objects.some((object) => sameBytes(object.publicKey, publicKey)) === true;
  return attempt.objects
    .filter((object) => object.publicKey.length > 0 && !isStored(object))
    .map((object) => ({ ...catalogRecord(attempt, object), decision: 'deny' }));
}
