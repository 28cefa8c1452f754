/** Plans the people CA: its key in the HSM, and the certificates that the broker trusts. */

import { createPublicKey, generateKeyPairSync, X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import type { ControlClient } from '../../../../client/control-client.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { shareWithBroker } from '../../../../common/fs/broker-files.ts';
import { readPemFileSync } from '../../../../common/text/read-file.ts';
import { derItems } from '../../../../evidence/shared/der-items.ts';
import type { KeyVersion__Output } from '../../../../proto/gen/lastmile/v1/KeyVersion.ts';
import { createTrustAnchor } from '../../../../server/ca/trust-anchor.ts';
import { writeFiles } from '../../../shared/write-files.ts';
import { parsed } from '../../ca/authority/own-ca.ts';
import { createKeyIfAbsent } from '../../keys/create-if-absent.ts';
import { PEOPLE_KEY } from './flags.ts';

interface PeopleCa {
  readonly isNewKey: boolean;
  /** The certificates with which to validate the plan. A placeholder if the key is new. */
  readonly preview: string;
  /** Returns the certificates in PEM. */
  create(): Promise<string>;
}

export async function planPeopleCa(client: ControlClient, file: string): Promise<PeopleCa> {
  const versions = await client.admin('GetKey', { key: PEOPLE_KEY }).then(
    (key) => key.versions,
    (error) => (error.reason === 'REQUEST_INVALID' ? [] : Promise.reject(error)),
  );
  const isNewKey = versions.length === 0;
  const publicKeys = isNewKey ? [placeholderKey()] : activePublicKeys(versions);
  const preview = existsSync(file) ? readPemFileSync(file) : await certify(publicKeys);
  const certified = publicKeysIn(preview, file);
  if (!publicKeys.every((pem) => certified.some((key) => key.equals(createPublicKey(pem)))))
    throw new CliError(EXIT.failed, `${file} has no certificate for the active version of ${PEOPLE_KEY}`, {
      advice: 'add that certificate, or move the file if the broker does not use it',
    });
  const create = async (): Promise<string> => {
    const wanted = { key: PEOPLE_KEY, purpose: 'sign', algorithms: ['ES256'] };
    const pem = isNewKey
      ? await certify(activePublicKeys((await createKeyIfAbsent(client, wanted)).versions))
      : preview;
    shareWithBroker(file);
    await writeFiles([[file, pem]]);
    return pem;
  };
  return { isNewKey, preview, create };
}

export function publicKeysIn(pem: string, source: string): X509Certificate['publicKey'][] {
  return parsed(`cannot read certificates from ${source}`, () =>
    derItems(Buffer.from(pem), source).map(({ der }) => new X509Certificate(der).publicKey),
  );
}

/** Tokens that cannot replicate a key each hold their own key pair. */
function activePublicKeys(versions: readonly KeyVersion__Output[]): string[] {
  const active = versions.findLast(({ state }) => state === 'active');
  if (active?.purpose !== 'sign')
    throw new CliError(EXIT.failed, `${PEOPLE_KEY} exists, but has no active signing version`);
  if (active.rawSigning)
    throw new CliError(
      EXIT.failed,
      `${PEOPLE_KEY} allows raw signing, with which a workload could forge a login`,
    );
  return [...new Set([active, ...active.replicas].map(({ publicKeyPem }) => publicKeyPem).filter(Boolean))];
}

async function certify(publicKeys: readonly string[]): Promise<string> {
  return (await Promise.all(publicKeys.map((pem) => createTrustAnchor('people', pem, Date.now())))).join('');
}

function placeholderKey(): string {
  const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return publicKey.export({ type: 'spki', format: 'pem' }).toString();
}
