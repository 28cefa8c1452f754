/**
 * Decides which versions of an encryption key may wrap a data key that a thief knows.
 *
 * A rewrap keeps the data key, so the thief of one version also knows data keys that older and newer versions wrap. Every
 * version that existed when the theft was reported is therefore *exposed*. The broker rewraps no data key of an exposed
 * version, which keeps known data keys out of all later versions. Those are *safe*.
 */

import { lastmile } from '../base/command-hint.ts';
import { Failure } from '../common/errors/failure.ts';
import { everyObject, type KeyCatalog, type KeyVersion } from './key-catalog.ts';
import { isDestroyedOrDestroying } from './key-state.ts';
import { earliestUse } from './provenance.ts';

type Catalog = Pick<KeyCatalog, 'versions' | 'compromised'>;

/** What is left to do after a theft. `TheftRecovery` in admin.proto describes the fields. */
interface TheftRecovery {
  readonly key: string;
  readonly exposed: readonly Pick<KeyVersion, 'version' | 'state'>[];
  readonly safeVersion: number;
  readonly preparedVersion: number;
  readonly needsRotation: boolean;
  readonly minDecryptVersion: number;
}

export function isExposed(catalog: Catalog, { name, version }: KeyVersion): boolean {
  return version < firstSafeVersion(catalog, name);
}

/** Returns the refusal for a rewrap of one of the version's data keys, if the version is exposed. */
export function checkDataKeyRewrap(catalog: Catalog, source: KeyVersion): Failure | undefined {
  if (!isExposed(catalog, source)) return undefined;
  return needsNewDataKey(
    source.name,
    'a version of the key is compromised, and a rewrap would keep a data key that its thief may know',
  );
}

export function needsNewDataKey(key: string, why: string): Failure {
  const replace = lastmile`re-encrypt DIRECTORY --key ${key} --new-data-key`;
  return new Failure('KEY_UNUSABLE', `${why}: open the value and seal it again, or run ${replace}`, {
    because: 'data-key-exposed',
  });
}

/** Returns undefined unless `asked` is exposed, and some exposed version can decrypt or be resumed. */
export function theftRecoveryOf(
  catalog: Catalog,
  asked: KeyVersion,
  minDecryptVersion: number,
): TheftRecovery | undefined {
  if (asked.purpose !== 'encrypt') return undefined;
  const safeVersion = firstSafeVersion(catalog, asked.name);
  if (asked.version >= safeVersion) return undefined;
  const versions = catalog.versions(asked.name);
  const isOpen = ({ version, state }: KeyVersion): boolean => {
    if (version >= safeVersion || isDestroyedOrDestroying(state)) return false;
    return version >= minDecryptVersion || state === 'compromised-decrypts';
  };
  const exposed = versions.filter(isOpen).map(({ version, state }) => ({ version, state }));
  if (exposed.length === 0) return undefined;
  const safe = versions.filter(({ version }) => version >= safeVersion);
  const hasSafeDefault = safe.some(({ state }) => state === 'active');
  const prepared = hasSafeDefault ? undefined : versions.findLast(({ state }) => state === 'pre-activation');
  const preparedVersion = prepared?.version ?? 0;
  const needsRotation = !hasSafeDefault && preparedVersion < safeVersion;
  return { key: asked.name, exposed, safeVersion, preparedVersion, needsRotation, minDecryptVersion };
}

/** Returns 0 for a key without a compromised version. Otherwise the result may name a version that does not exist yet. */
function firstSafeVersion(catalog: Catalog, key: string): number {
  const versions = catalog.versions(key);
  let lastStolen = 0;
  let lastReport = '';
  for (const one of versions) {
    const reportedAt = reportTimeOf(catalog, one);
    if (reportedAt === '') continue;
    lastStolen = one.version;
    if (reportedAt > lastReport) lastReport = reportedAt;
  }
  if (lastStolen === 0) return 0;
  // Numbers only rise, so all versions after this one are safe, also the adopted ones, whose age is unknown.
  const first = versions.find((one) => one.version > lastStolen && earliestUse(one) > lastReport);
  return first?.version ?? (versions.at(-1)?.version ?? 0) + 1;
}

/** Returns when the version was reported compromised, under any name, or ''. */
function reportTimeOf({ compromised }: Catalog, version: KeyVersion): string {
  if (version.compromisedAt !== '') return version.compromisedAt;
  const times = everyObject(version).map(({ publicKey }) => compromised.since(publicKey));
  return times.find((time) => time !== undefined) ?? '';
}
