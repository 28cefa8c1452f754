/**
 * Performs the slow parts of startup while the old broker still serves, without modifying its state or audit
 * entries. `openCore` continues once the lock is free.
 */

import { copyFile } from 'node:fs/promises';
import { loadPolicyCode } from '../api/wire/certificate-code.ts';
import { type Recovered, recover } from '../audit/recovery.ts';
import type { Sequencer } from '../audit/sequencer.ts';
import { FileStorage } from '../audit/write/file-storage.ts';
import { commandName, lastmile } from '../base/command-hint.ts';
import { SignatureVerifier } from '../common/crypto/signature-verifier.ts';
import { statePath } from '../common/state-files/names.ts';
import { KeyCatalog, type KeyVersion } from '../keys/key-catalog.ts';
import { isDestroyedOrDestroying } from '../keys/key-state.ts';
import type { TokenKeys } from '../keys/token-keys.ts';
import { ConfiguredTokens } from '../keys/tokens/configured-tokens.ts';
import type { Cluster } from '../state/cluster/cluster.ts';
import { isClusteredState } from '../state/cluster/is-clustered.ts';
import { RestrictionWrites } from '../state/restriction-writes.ts';
import { STATE_SCHEMA, StateStore } from '../state/sqlite/database.ts';
import { portOf } from '../state/sqlite/port.ts';
import { ActivationRows } from '../state/tables/activation-rows.ts';
import { EncryptionRows } from '../state/tables/encryption-rows.ts';
import { KeyRows } from '../state/tables/key-rows.ts';
import { LastSignedTree } from '../state/tables/log-rows.ts';
import type { LastmileConfig } from './config/config.ts';
import { checkGovernedSettings } from './config/governed-settings.ts';
import { processUsers } from './config/process-users.ts';
import { sharedText } from './policy/cluster/policy-compression.ts';
import { PolicyHistory, policyHash } from './policy/history.ts';
import { fileUnlessHeld } from './policy/policy-at-start.ts';
import { type CompiledPolicy, compileActivePolicy } from './policy/policy-holder.ts';
import { RecoveryHold } from './policy/recovery-hold.ts';
import { describeProgram } from './process/running-program.ts';
import { IssuerReloader } from './reload/issuer-reloader.ts';
import { TlsReloader } from './reload/tls-reloader.ts';
import type { ProcessContext } from './serving.ts';
import { checkLogFormat } from './upgrade/log-format.ts';
import type { Offer, TokenReport } from './upgrade/messages.ts';
import { NextIndex } from './upgrade/next-index.ts';
import { reportToken } from './upgrade/regressions.ts';
import type { Relay } from './upgrade/relay.ts';
import { preMigrationStatePath } from './upgrade/rollback.ts';
import { createSelfTestedKeys } from './wiring/keys-on-tokens.ts';
import { loadClusterCode } from './wiring/optional-features.ts';
import type { PreopenedComponents } from './wiring/parts.ts';
import { verifierKeysIn } from './wiring/signed-log.ts';

/** The writer deletes segments and partial tiles concurrently, so only a persistent failure indicates damage. */
const MAX_LOG_READS = 8;
/** Well below the inactivity timeout after which the old broker aborts the upgrade. */
const HEARTBEAT_MS = 5_000;
/** The most entries that may remain to be indexed while requests are held, which takes about a second. */
const MAX_UNINDEXED = 32_768;

interface Standby extends AsyncDisposable {
  readonly tls: TlsReloader;
  /** Resolves once every token has attempted its login and its keys have been self-tested. */
  report(): Promise<readonly TokenReport[]>;
  /** Indexes the entries written in the meantime, if the index format has changed. */
  catchUp(): Promise<void>;
  /** @throws StateError if another broker holds the lock */
  lock(handedOverSize: number | undefined): Promise<PreopenedComponents>;
}

/** @throws if this version cannot use the state, the audit log or the policy; these checks precede any token login */
export async function openStandby(
  config: LastmileConfig,
  offer: Offer,
  relay: Relay,
  { link, log }: ProcessContext,
): Promise<Standby> {
  await using opened = new AsyncDisposableStack();
  if (config.state !== offer.stateDirectory || config.audit.directory !== offer.logDirectory)
    throw new Error('`state` or `audit.directory` has changed in lastmile.yaml: that takes a restart');
  await checkLogFormat(config.audit.directory);
  // Keep a copy that the old version can start from after this version migrates the schema.
  if (offer.stateSchema < STATE_SCHEMA) await copyFile(offer.stateCopy, preMigrationStatePath(offer));
  // Opening the copy is a dry run of the migrations.
  const store = opened.adopt(new StateStore(offer.stateCopy), (open) => open.close());
  store.makeReadOnly();
  if (isClusteredState(store) !== (config.cluster !== undefined))
    throw new Error('`cluster` was added to or removed from lastmile.yaml: that takes a restart');
  if (config.cluster !== undefined) {
    const { checkTakeover } = await loadClusterCode();
    await checkTakeover(config.cluster, config.audit.origin, store);
  }
  const catalog = await KeyCatalog.open(portOf(KeyRows, store), config.audit.key);
  await readLog(config, store, catalog);
  const policy = await compilePolicy(config, store, offer);
  // Now, and not while requests are held.
  await loadPolicyCode(policy.policy);
  const index = opened.use(new NextIndex(offer, heartbeat(relay, link)));
  const catchUp = async (): Promise<void> => {
    if (index.isNeeded)
      await untilCaughtUp(() => readLog(config, store, catalog, (found) => index.extend(found)));
  };
  if (index.isNeeded)
    log('info', 'upgrade: the whole log is read for a new index, while the old broker serves');
  await catchUp();
  const tls = opened.adopt(await TlsReloader.open({ config, log }), (open) => open.close());
  tls.followRenewalCa(catalog);
  const issuers = opened.adopt(await IssuerReloader.open({ config, tls, log }, offer.issuerKeys), (open) =>
    open.close(),
  );
  await describeProgram();
  const verifier = opened.adopt(new SignatureVerifier({ isIdleInline: true }), (open) => open.close());
  const writes = new RestrictionWrites();
  const users = await processUsers(config);
  const tokens = opened.adopt(
    await ConfiguredTokens.open({
      config,
      users,
      store,
      writes,
      audit: relay.audit,
      log,
      viaLedger: (name, own) => relay.ledger(name, own),
    }),
    (open) => open.close(),
  );
  const proven = createSelfTestedKeys({
    config,
    tokens,
    catalog,
    audit: relay.audit,
    counts: relay.encryptions,
    log,
  });
  const before = { tokens: tokenRows(store), versions: catalog.all() };

  const adoptTokens = async (audit: Sequencer, cluster: Cluster | undefined) => {
    const isCurrent = tokenRows(store) === before.tokens;
    tokens.share(cluster);
    relay.writeWith({
      audit,
      encryptions: portOf(EncryptionRows, store),
      ledgerOf: (name) => tokens.ledgerOf(name),
    });
    if (isCurrent) {
      selfTestChanged(proven.keys, before.versions, catalog.all());
      return proven;
    }
    log('warn', 'a token was drained, blocked or changed during the upgrade: the workers are started again');
    await tokens.flushAudit();
    await tokens.close();
    return undefined;
  };
  const closing = opened.move();
  return {
    tls,
    report: async () => {
      await tokens.settled();
      await Promise.all(tokens.all.map((token) => proven.keys.testRemaining(token, 'exclusive')));
      return tokens.all.map((token) => reportToken(token, proven.keys));
    },
    catchUp,
    lock: async (handedOverSize) => {
      store.switchTo(statePath(config.state, 'database'));
      await index.install();
      await catalog.reload();
      return { tls, issuers, store, catalog, policy, verifier, writes, handedOverSize, adoptTokens };
    },
    [Symbol.asyncDispose]: () => closing.disposeAsync(),
  };
}

/** Call the result often during long work. It signals the old broker, and throws if the service is stopping. */
function heartbeat(relay: Relay, link: ProcessContext['link']): () => void {
  let dueAt = 0;
  return () => {
    if (link.isStopped) throw new Error('the service is stopping');
    if (performance.now() < dueAt) return;
    dueAt = performance.now() + HEARTBEAT_MS;
    // The old broker treats any call as a heartbeat. The result is ignored.
    void Promise.allSettled([relay.audit.reader.query({ limit: 1 })]);
  };
}

/** @param round indexes the published entries and resolves to their total number */
async function untilCaughtUp(round: () => Promise<number>): Promise<void> {
  let size = await round();
  for (let behind = Number.POSITIVE_INFINITY; behind > MAX_UNINDEXED;) {
    const added = (await round()) - size;
    if (added >= behind) throw new Error('the log grows faster than its new index: upgrade under less load');
    behind = added;
    size += added;
  }
}

/** Runs the startup checks on the audit log, and returns the number of published entries. */
async function readLog(
  config: LastmileConfig,
  store: StateStore,
  catalog: KeyCatalog,
  readMore?: (found: Recovered) => Promise<void>,
): Promise<number> {
  const { origin, directory } = config.audit;
  const known = {
    origin,
    verifierKeys: verifierKeysIn(catalog, config),
    signedTree: new LastSignedTree(store, origin).last,
  };
  for (let read = 1; ; read++) {
    try {
      const found = await recover({ ...known, storage: new FileStorage(directory), isReadOnly: true });
      await readMore?.(found);
      return found.published.edge.size;
    } catch (error) {
      if (read === MAX_LOG_READS) throw error;
    }
  }
}

async function ownPolicy({ state, policy: file }: LastmileConfig, active: string): Promise<Uint8Array> {
  const directory = statePath(state, 'policies');
  const history = { read: (hash: string) => PolicyHistory.read(directory, hash) };
  return fileUnlessHeld({ file, history, hold: await RecoveryHold.open(directory) }, active);
}

async function compilePolicy(
  config: LastmileConfig,
  store: StateStore,
  offer: Offer,
): Promise<CompiledPolicy> {
  const { policy: file, administrators, trustDomain } = config;
  // In a cluster, the replicated policy overrides the file.
  const bytes =
    (await sharedText(portOf(ActivationRows, store), offer.policyHash)) ??
    (await ownPolicy(config, offer.policyHash));
  if (policyHash(bytes) !== offer.policyHash)
    throw new Error(
      `${file} is not the active policy: fix it, or restore it from the output of ${lastmile`policy show`}`,
    );
  const compiled = compileActivePolicy(bytes, { file, administrators, trustDomain });
  // Restrict this as for a reload. The new broker checks, because its copy of lastmile.yaml becomes the active one.
  const added = administrators.filter((id) => !offer.administrators.includes(id));
  if (added.length > 0 && compiled.policy.governance !== undefined)
    throw new Error(
      `administrators: the policy has \`governance\`, so ${added.join(', ')} cannot be added by an upgrade: remove them from lastmile.yaml, and give them a role with ${commandName('policy propose')}`,
    );
  if (compiled.policy.governance !== undefined) {
    const reasons = checkGovernedSettings(offer.authentication, config);
    if (reasons.length > 0) throw new Error(reasons.join('; '));
  }
  return compiled;
}

/** Serialises the rows that workers read only at startup: all token and PIN tables except `token_object`. */
function tokenRows(store: StateStore): string {
  const tables = store
    .sql(
      "SELECT name FROM sqlite_schema WHERE type = 'table' AND (name GLOB 'token_*' OR name GLOB 'pin_*') AND name != 'token_object' ORDER BY name",
    )
    .all();
  return JSON.stringify(tables.map(({ name }) => store.sql(`SELECT * FROM ${name}`).all()));
}

/** Forgets the versions moved or destroyed since the state was copied. Requests are held, so it awaits no self-test. */
function selfTestChanged(keys: TokenKeys, before: readonly KeyVersion[], now: readonly KeyVersion[]): void {
  const byPlace = (versions: readonly KeyVersion[]) =>
    new Map(
      versions
        .filter(({ state }) => !isDestroyedOrDestroying(state))
        .map((one) => [
          `${one.id} ${one.objects.map(({ tokenSerial, ckaId }) => [tokenSerial, ckaId])}`,
          one,
        ]),
    );
  const current = byPlace(now);
  for (const [place, version] of byPlace(before)) if (!current.has(place)) keys.forget(version);
  keys.testInBackground();
}
