/** Recognises the workloads that renew their own certificates, and the certificates of the renewal CA. */

import { createPublicKey, type KeyObject } from 'node:crypto';
import { RENEWAL_CA_KEY } from '../../../../../policy/names/key-name.ts';
import type { ControlClient } from '../../../../client/control-client.ts';
import type { LastmileConfig } from '../../../../server/config/config.ts';

/** If such a workload runs elsewhere, this host's copy of its certificate is superseded. */
export function isSelfRenewing({ renewal }: LastmileConfig, spiffeId: string): boolean {
  return renewal.workloads.includes(spiffeId);
}

/** Returns the public keys of all versions of the renewal CA, or none if it does not exist. */
export async function renewalCaKeys(client: ControlClient): Promise<KeyObject[]> {
  const versions = await client.admin('GetKey', { key: RENEWAL_CA_KEY }).then(
    (key) => key.versions,
    (error) => (error.reason === 'REQUEST_INVALID' ? [] : Promise.reject(error)),
  );
  return versions
    .flatMap((version) => [version, ...version.replicas])
    .filter(({ publicKeyPem }) => publicKeyPem)
    .map(({ publicKeyPem }) => createPublicKey(publicKeyPem));
}
