/** Connects the key catalog to the tokens that hold the keys. */

import type { CertificateProfile } from '../../../policy/decision.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { SharedKeys } from '../../keys/cluster/shared-keys.ts';
import { EncryptionCounter } from '../../keys/gcm-limits.ts';
import { KeyAdministration } from '../../keys/key-administration.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import { KeyLifecycle } from '../../keys/lifecycle/key-lifecycle.ts';
import { distinctPublicKeys } from '../../keys/public-keys.ts';
import { Regions } from '../../keys/regions/regions.ts';
import { TokenKeys } from '../../keys/token-keys.ts';
import type { ConfiguredTokens } from '../../keys/tokens/configured-tokens.ts';
import { TenantPool, type TenantShare } from '../../keys/tokens/tenant-pool.ts';
import { TokenMarks } from '../../keys/tokens/token-marks.ts';
import type { TokenPool } from '../../keys/tokens/token-pool.ts';
import { WorkloadKeys } from '../../keys/tokens/workload-keys.ts';
import { UnfinishedObjects } from '../../keys/unfinished-objects.ts';
import { RestoreHolds } from '../../keys/unknown/restore-holds.ts';
import { UnknownVersions } from '../../keys/unknown/unknown-versions.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { Freezes } from '../../state/freezes.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import type { EncryptionStore } from '../../state/tables/encryption-rows.ts';
import type { LastmileConfig } from '../config/config.ts';
import { checkNextIssuerKey } from '../policy/issuer-validity.ts';
import type { SignedLog } from './signed-log.ts';

export interface KeysOnTokens {
  readonly tokens: ConfiguredTokens;
  readonly encryptions: EncryptionCounter;
  readonly keys: TokenKeys;
  readonly pool: TokenPool;
  readonly workloadKeys: WorkloadKeys;
  readonly administration: KeyAdministration;
  readonly unknownVersions: UnknownVersions;
  readonly restoreHolds: RestoreHolds;
  readonly lifecycle: KeyLifecycle;
  readonly sharedKeys: SharedKeys | undefined;
}

/** Tokens and their self-tested keys, which a broker can prepare before it owns the audit log. */
export interface SelfTestedKeys extends Pick<KeysOnTokens, 'tokens' | 'encryptions' | 'keys'> {
  /** Called whenever the set of usable keys changes. */
  onChange: () => void;
}

export function createSelfTestedKeys(options: {
  readonly config: LastmileConfig;
  readonly tokens: ConfiguredTokens;
  readonly catalog: KeyCatalog;
  readonly audit: Pick<AuditLog, 'append'>;
  readonly counts: EncryptionStore;
  readonly log: Log;
}): SelfTestedKeys {
  const { config, tokens, catalog, audit, counts, log } = options;
  const encryptions = new EncryptionCounter(counts, (key, reserved) =>
    log('warn', 'an AES-GCM key has reached half of its encryption limit: create a new version', {
      key,
      reserved,
    }),
  );
  const proven = { tokens, encryptions, onChange: (): void => undefined };
  const keys = new TokenKeys({
    tokens: tokens.all,
    catalog,
    audit,
    origin: config.audit.origin,
    encryptions,
    log,
    onChange: () => proven.onChange(),
  });
  return Object.assign(proven, { keys });
}

export function keysOnTokens(options: {
  readonly config: LastmileConfig;
  readonly store: StateStore;
  readonly cluster: Cluster | undefined;
  readonly proven: SelfTestedKeys;
  readonly sharedKeys: SharedKeys | undefined;
  readonly catalog: KeyCatalog;
  readonly signedLog: SignedLog;
  readonly freezes: Freezes;
  readonly log: Log;
  readonly weight: (workload: string) => number;
  readonly tenantOf: (key: string) => TenantShare | undefined;
  readonly residencyOf: Regions['residencyOf'];
  readonly certificateProfiles: () => readonly CertificateProfile[];
}): KeysOnTokens {
  const { config, proven, catalog, signedLog, freezes, weight, certificateProfiles } = options;
  const { sharedKeys, log } = options;
  const { tokens, encryptions, keys } = proven;
  tokens.setTokenKeys(keys);
  keys.regions = new Regions(config.region, options.residencyOf);
  freezes.serialsOf = (name) => {
    const token = tokens.all.find((one) => one.name === name);
    return token === undefined ? [] : [token.knownSerial ?? '', ...token.devices.map(({ serial }) => serial)];
  };
  const marks = new TokenMarks({
    keys,
    catalog,
    encryptions,
    audit: signedLog.audit,
    origin: config.audit.origin,
    log,
  });
  const pool = new TenantPool(options.tenantOf, keys, freezes, marks, weight);
  proven.onChange = () => pool.pump();
  const workloadKeys = new WorkloadKeys(catalog, keys, pool.fitness);
  const claims = sharedKeys?.claims;
  const unfinished = new UnfinishedObjects({
    directory: config.state,
    catalog,
    keys,
    audit: signedLog.audit,
    claims,
  });
  const unknownVersions = new UnknownVersions({ catalog, keys, unfinished, claims, peers: sharedKeys });
  const restoreHolds = new RestoreHolds({ ...options, keys, unknown: unknownVersions });
  unknownVersions.restore = restoreHolds;
  const administration = new KeyAdministration(
    catalog,
    keys,
    encryptions,
    config.audit.key,
    () => signedLog.connectSigner(keys),
    sharedKeys,
    unfinished,
    unknownVersions,
    freezes,
  );
  const lifecycle = new KeyLifecycle(
    catalog,
    keys,
    (next, earlier) =>
      checkNextIssuerKey(
        certificateProfiles(),
        { id: next.id, publicKeys: distinctPublicKeys(next) },
        earlier.flatMap(distinctPublicKeys),
      ),
    sharedKeys,
    restoreHolds,
  );
  return {
    tokens,
    encryptions,
    keys,
    pool,
    workloadKeys,
    administration,
    unknownVersions,
    restoreHolds,
    lifecycle,
    sharedKeys,
  };
}
