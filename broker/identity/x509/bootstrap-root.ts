/** Recognises the roots that `lastmile init` creates. */

import type { X509Certificate } from 'node:crypto';

export const BOOTSTRAP_CA_NAME = 'Lastmile bootstrap CA';
/** A production configuration rejects trust bundles that contain this name. */
export const DEVELOPMENT_CA_NAME = 'Lastmile development CA';

/** Node gives undefined for an empty subject. */
export function isCreatedByInit({ subject = '' }: Pick<X509Certificate, 'subject'>): boolean {
  return [BOOTSTRAP_CA_NAME, DEVELOPMENT_CA_NAME].some((name) => subject.startsWith(`CN=${name}`));
}
