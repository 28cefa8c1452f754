/** Loads the certificates of `people_ca`. */

import { type Alarm, alarm, alarmText } from '../../common/alarms/alarm.ts';
import { checkSize, emptyBundle } from '../../identity/bundles/spiffe-bundle.ts';
import { type TrustBundle, trustBundleFromPem } from '../../identity/x509/trust-bundle.ts';
import type { LastmileConfig } from '../config/config.ts';
import { NotTaken, ReloadableFileSet, readFiles } from './reloadable-file-set.ts';
import { asNotTaken } from './replacement-certificate.ts';

/**
 * Reports a key that is in both: it counts only as the people CA's, which could lock out every other client.
 * Also reports a people CA that a root has certified: it could name any ID once it left `people_ca`.
 */
export function sharedKeyAlarms(people: TrustBundle, bundles: readonly TrustBundle[]): Alarm[] {
  return bundles.flatMap(({ roots, trustDomain }) => {
    const overlap = (summary: string, note: string) =>
      alarm('people-ca-overlaps', {
        about: [trustDomain],
        summary,
        remedy: [{ setting: 'people_ca.file', note }],
      });
    if (roots.some((root) => people.roots.some((one) => one.publicKey.equals(root.publicKey)))) {
      return overlap(
        `a key of \`people_ca\` is also in the trust bundle of ${trustDomain}`,
        'remove it from one of them',
      );
    }
    if (roots.some((root) => people.roots.some((one) => one.verify(root.publicKey)))) {
      return overlap(
        `a certificate of \`people_ca\` chains to the trust bundle of ${trustDomain}, so its key can name any ID there`,
        'use a new key with a self-signed certificate',
      );
    }
    return [];
  });
}

/** @throws NotTaken */
export async function openPeopleCa(
  config: LastmileConfig,
  bundles: () => readonly TrustBundle[],
): Promise<ReloadableFileSet<TrustBundle> | undefined> {
  const place = config.places.find(({ key }) => key === 'people_ca.file');
  if (place === undefined) return undefined;
  const [name, purpose] = [config.trustDomain, 'clientAuth'] as const;
  const read = (texts: readonly string[]): TrustBundle => {
    const people = asNotTaken(() =>
      checkSize({ ...emptyBundle(name), ...trustBundleFromPem(name, texts, purpose) }, false),
    );
    if (!people.roots.every(({ ca }) => ca)) throw new NotTaken('it has a certificate that is not a CA');
    const [problem] = sharedKeyAlarms(people, bundles());
    if (problem !== undefined) throw new NotTaken(alarmText(problem));
    return people;
  };
  return new ReloadableFileSet(
    { places: [place], fileChecks: config, purpose, read },
    await readFiles([place]),
  );
}
