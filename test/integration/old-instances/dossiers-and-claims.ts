/** The dossiers, ML-DSA issuer and object claims that three more fixtures hold. */

import { findSoftHsm2 } from '../../../broker/server/dev/module-path.ts';
import type { At } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { VendorModule } from '../../fakes/vendor-module.ts';

export const ATTESTED_KEY = 'vault/attested';

/** Each is beside the instance, with its test vendor's root in `FORMAT.root`. */
export const DOSSIERS = [
  { format: 'luna', file: 'dossier.md' },
  { format: 'yubihsm', file: 'dossier.html' },
  { format: 'marvell', file: 'dossier.json' },
] as const;

/** `made.json` of `COMMIT-attested`. */
export interface AttestedRecord {
  readonly commit: string;
  readonly verifierKey: string;
  /** Of the only version of `ATTESTED_KEY`. */
  readonly publicKeyPem: string;
  /** The names of each format's evidence files, which are beside the instance. */
  readonly evidence: Readonly<Record<string, readonly string[]>>;
}

export const ML_DSA_CA = 'pq/ca';
export const ML_DSA_PROFILE = 'pq-server';
export const ML_DSA_TOKEN = 'pq';
/** The NSS database of that token, beside the instance. */
export const NSS_DATABASE = 'nss-database';

/** `made.json` of `COMMIT-ml-dsa`. The certificates are PEM. */
export interface MlDsaRecord {
  readonly commit: string;
  /** Self-signed by `ML_DSA_CA`. */
  readonly root: string;
  /** For an ML-DSA key. */
  readonly valid: string;
  /** For an EC key. The stored CRL lists it. */
  readonly revoked: string;
  readonly crlNumber: number;
}

export const IMPORTED_KEY = 'legacy/sign';
/** Its creation failed. Its object is claimed for removal, and still on the token. */
export const INTERRUPTED_KEY = 'interrupted/mac';

interface ObjectOnToken {
  readonly serial: string;
  readonly ckaId: string;
  readonly label?: string;
}

/** `made.json` of `COMMIT-claims`. The cluster gave up records before the creation failed. */
export interface ClaimsRecord {
  readonly commit: string;
  readonly imported: ObjectOnToken;
  readonly leftover: ObjectOnToken;
}

/** Hides SoftHSM2's name, as long as `cleanup` lasts, because evidence for a software token's key attests nothing. */
export async function disguiseTokens(at: At, cleanup: AsyncDisposableStack): Promise<void> {
  const device = new VendorModule(findSoftHsm2(), { manufacturer: 'Another vendor' });
  cleanup.defer(() => device.remove());
  await editYaml(at, (yaml) => {
    for (const i of [0, 1]) {
      yaml.setIn(['tokens', i, 'module'], device.module);
      yaml.setIn(['tokens', i, 'profile'], 'generic');
      for (const [name, value] of Object.entries(device.environment))
        yaml.setIn(['tokens', i, 'environment', name], value);
    }
  });
}
