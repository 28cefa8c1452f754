/** Puts the keys of the catalog in front of the tokens that have them. */

import type { CertificateProfile } from '../../policy/decision.ts';
import type { LastmileConfig } from '../config/config.ts';
import { EncryptionCounter } from '../keys/gcm-uses.ts';
import { KeyAdministration } from '../keys/key-administration.ts';
import type { KeyCatalog } from '../keys/key-catalog.ts';
import { KeyLifecycle } from '../keys/lifecycle/key-lifecycle.ts';
import { distinctPublicKeys } from '../keys/public-keys.ts';
import { TokenKeys } from '../keys/token-keys.ts';
import { issuerObjection } from '../policy-in-force/issuer-terms.ts';
import type { StateStore } from '../state/database.ts';
import { EncryptionRows } from '../state/encryption-rows.ts';
import type { Freezes } from '../state/freezes.ts';
import { asPort } from '../state/port.ts';
import type { Log } from '../telemetry/log.ts';
import type { ConfiguredTokens } from '../tokens/configured-tokens.ts';
import { TokenPool } from '../tokens/token-pool.ts';
import type { SignedLog } from './signed-log.ts';

export interface KeysOnTokens {
  readonly tokens: ConfiguredTokens;
  readonly encryptions: EncryptionCounter;
  readonly keys: TokenKeys;
  readonly pool: TokenPool;
  readonly administration: KeyAdministration;
  readonly lifecycle: KeyLifecycle;
}

export function keysOnTokens(options: {
  readonly config: LastmileConfig;
  readonly tokens: ConfiguredTokens;
  readonly store: StateStore;
  readonly catalog: KeyCatalog;
  readonly signedLog: SignedLog;
  readonly freezes: Freezes;
  /** Of a workload's place in the queue. */
  readonly weight: (workload: string) => number;
  readonly certificateProfiles: () => readonly CertificateProfile[];
  readonly log: Log;
}): KeysOnTokens {
  const { config, tokens, store, catalog, signedLog, freezes, weight, certificateProfiles, log } = options;
  const encryptions = new EncryptionCounter(asPort(new EncryptionRows(store)), (key, reserved) =>
    log('warn', 'an AES-GCM key is half used up: create a new version', { key, reserved }),
  );
  let pump = (): void => undefined;
  const keys = new TokenKeys({
    tokens: tokens.all,
    catalog,
    audit: signedLog.audit,
    origin: config.audit.origin,
    encryptions,
    log,
    onChange: () => pump(),
  });
  tokens.proveWith(keys);
  const pool = new TokenPool(keys, freezes, weight);
  pump = () => pool.pump();
  const administration = new KeyAdministration(catalog, keys, encryptions, config.audit.key, () =>
    signedLog.connectSigner(keys),
  );
  const lifecycle = new KeyLifecycle(catalog, keys, (next, earlier) =>
    issuerObjection(
      certificateProfiles(),
      { id: next.id, publicKeys: distinctPublicKeys(next) },
      earlier.flatMap(distinctPublicKeys),
    ),
  );
  return { tokens, encryptions, keys, pool, administration, lifecycle };
}
