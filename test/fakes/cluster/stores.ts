/** Builds the broker's in-memory views of its state over a test's database. */
import { KeyConsumers } from '../../../broker/keys/consumers/key-consumers.ts';
import { EncryptionCounter } from '../../../broker/keys/gcm-limits.ts';
import { KeyCatalog } from '../../../broker/keys/key-catalog.ts';
import { MinDecryptVersions } from '../../../broker/keys/lifecycle/min-decrypt-versions.ts';
import { PinRetryLedger } from '../../../broker/keys/tokens/pin-retry-ledger.ts';
import { Freezes } from '../../../broker/state/freezes.ts';
import { RestrictionWrites } from '../../../broker/state/restriction-writes.ts';
import type { StateStore } from '../../../broker/state/sqlite/database.ts';
import { asPort } from '../../../broker/state/sqlite/port.ts';
import { ConsumerRows } from '../../../broker/state/tables/consumer-rows.ts';
import { EncryptionRows } from '../../../broker/state/tables/encryption-rows.ts';
import { FreezeRows } from '../../../broker/state/tables/freeze-rows.ts';
import { KeyRows } from '../../../broker/state/tables/key-rows.ts';
import { MinDecryptRows } from '../../../broker/state/tables/min-decrypt-rows.ts';
import { KnownTokenRows, TokenRows, type TokenStore } from '../../../broker/state/tables/token-rows.ts';

export function freezesIn(store: StateStore, writes: RestrictionWrites = new RestrictionWrites()): Freezes {
  const rows = new FreezeRows(store);
  return new Freezes(asPort(rows), writes, rows.all());
}

export function catalogIn(store: StateStore): KeyCatalog {
  const rows = new KeyRows(store);
  return new KeyCatalog(asPort(rows), rows.all());
}

export function minDecryptIn(store: StateStore, catalog: KeyCatalog): MinDecryptVersions {
  const rows = new MinDecryptRows(store);
  return new MinDecryptVersions(asPort(rows), catalog, rows.all());
}

/** Writes only on close, so that no background write disturbs a test. */
export function consumersIn(store: StateStore): KeyConsumers {
  const after = () => () => undefined;
  return new KeyConsumers({
    cluster: undefined,
    store: asPort(new ConsumerRows(store)),
    now: Date.now,
    after,
    log: () => undefined,
  });
}

export function encryptionsIn(
  store: StateStore,
  onWarning: (keyId: string, reserved: number) => void = () => undefined,
): EncryptionCounter {
  return new EncryptionCounter(asPort(new EncryptionRows(store)), onWarning);
}

export function ledgerIn(
  store: StateStore,
  writes: RestrictionWrites = new RestrictionWrites(),
  reach: (port: TokenStore) => TokenStore = (port) => port,
): PinRetryLedger {
  const labels = new KnownTokenRows(store);
  return new PinRetryLedger({
    store: reach(asPort(new TokenRows(store))),
    labels,
    writes,
    untold: new Set(),
  });
}
