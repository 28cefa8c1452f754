/** Admin's methods on the issuers of certificate profiles, and on what they have issued. */

import type { PolicySet } from '../../../policy/decision.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { CreateCsrRequest__Output } from '../../proto/gen/lastmile/v1/CreateCsrRequest.ts';
import { bounded, type OperatorMethods, type OperatorMethodsServices } from './operator-methods.ts';

interface CertificateServices extends Pick<OperatorMethodsServices, 'keyUse'> {
  readonly policy: () => PolicySet;
  readonly catalog: KeyCatalog;
}

export function serveCertificates(
  { serve, change, position }: OperatorMethods,
  services: CertificateServices,
): void {
  const { catalog, keyUse, policy } = services;

  serve<CreateCsrRequest__Output>('Admin', 'CreateCsr', async ({ key, version }, permission) => {
    // Loaded by the first who asks: most brokers sign no certificates.
    const { issuerCsrs } = await import('../../certificates/issuer-csr.ts');
    const { value, leafIndex } = await change(
      permission,
      { version },
      () => issuerCsrs(keyUse.ownSigning, policy().certificateProfiles, catalog.versions(key), version),
      { key: bounded(key) },
    );
    return { ...value, log: position(leafIndex) };
  });
}
