/** Assembles the broker. This folder and main.ts are the composition root, which alone depends on every module. */

import { mkdir } from 'node:fs/promises';
import { watchPauses } from '../../../hsm-adapters/processes/pauses.ts';
import { hasPolicyAccess } from '../../../policy/decide/has-access.ts';
import { KeyUse } from '../../api/workload/key-use.ts';
import type { ApprovalService } from '../../approvals/approval-service.ts';
import { systemClock } from '../../audit/write/clock.ts';
import { EvidenceStore } from '../../audit/write/evidence-store.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import { SignatureVerifier } from '../../common/crypto/signature-verifier.ts';
import { Failure } from '../../common/errors/failure.ts';
import { pruningTime } from '../../common/schedule-clock.ts';
import { statePath } from '../../common/state-files/names.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { RequestCounter } from '../../common/telemetry/request-counter.ts';
import { needsOrigin } from '../../identity/x509/needs-origin.ts';
import { NO_FORMER_MEMBERS } from '../../keys/cluster/former-uses.ts';
import { NO_PEERS, SharedUses } from '../../keys/cluster/shared-uses.ts';
import { KeyConsumers } from '../../keys/consumers/key-consumers.ts';
import { Destructions } from '../../keys/destruction/destructions.ts';
import { LogEvidence } from '../../keys/destruction/log-evidence.ts';
import { RefusedDecryptions } from '../../keys/destruction/refused-decryptions.ts';
import { KeyCatalog } from '../../keys/key-catalog.ts';
import { MinDecryptVersions } from '../../keys/lifecycle/min-decrypt-versions.ts';
import { startRecordingPublicKeys } from '../../keys/logged-public-keys.ts';
import { KeyPools } from '../../keys/pools/key-pools.ts';
import { SELF_TEST_RETRY_MS } from '../../keys/token-keys.ts';
import { ConfiguredTokens } from '../../keys/tokens/configured-tokens.ts';
import { TokenProbe } from '../../keys/tokens/token-health.ts';
import { TypedKeys } from '../../keys/typed-keys.ts';
import { CertificateStatus } from '../../keyuse/certificates/certificate-status.ts';
import { openEnforcement } from '../../keyuse/enforcement/open-enforcement.ts';
import { BudgetSurvey } from '../../keyuse/enforcement/rate-limits/budget-survey.ts';
import { freshnessOf } from '../../state/cluster/freshness.ts';
import { openState } from '../../state/open-state.ts';
import { RestrictionWrites } from '../../state/restriction-writes.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { AcceptedReadRows } from '../../state/tables/accepted-read-rows.ts';
import { ApprovalRows } from '../../state/tables/approval-rows.ts';
import { BudgetUsage } from '../../state/tables/budget-usage.ts';
import { ConsumerRows } from '../../state/tables/consumer-rows.ts';
import { DestructionRows } from '../../state/tables/destruction-rows.ts';
import { EncryptionRows } from '../../state/tables/encryption-rows.ts';
import { KeyRows } from '../../state/tables/key-rows.ts';
import { MinDecryptRows } from '../../state/tables/min-decrypt-rows.ts';
import { RestoreRows } from '../../state/tables/restore-rows.ts';
import { announceControlAddress } from '../cluster/control-addresses.ts';
import { FormerMembers } from '../cluster/former-members.ts';
import { openClusterStatus, openFreezes, recordReplicaVersionInEntries } from '../cluster/replica-wiring.ts';
import { VersionSkewMonitor } from '../cluster/version-skew.ts';
import type { LastmileConfig } from '../config/config.ts';
import { processUsers } from '../config/process-users.ts';
import { DormantRules } from '../policy/dormant-rules.ts';
import { readPolicy } from '../policy/reader.ts';
import { describeProgram } from '../process/running-program.ts';
import { waitAtMost } from '../process/timeout.ts';
import { mayBeJoining } from '../recovery/data-id.ts';
import { IssuerReloader } from '../reload/issuer-reloader.ts';
import { StaleFileDetector } from '../reload/stale-files.ts';
import { TlsReloader } from '../reload/tls-reloader.ts';
import { CarriedAlarms } from '../status/carried-alarms.ts';
import { ClientCertificates } from '../status/client-certificates.ts';
import { graceExceededMessage, isServingPeer } from '../status/cluster-status.ts';
import { RefusedHandshakeLogger } from '../status/handshake-logger.ts';
import { unreachableReasons } from '../status/reachability.ts';
import { RefusedHandshakes } from '../status/refused-handshakes.ts';
import { RefusedWorkloads } from '../status/refused-workloads/refused-workloads.ts';
import { notServingReasons } from '../status/serving.ts';
import { claimLogFormat } from '../upgrade/log-format.ts';
import { parsedOnce } from '../upgrade/rollback.ts';
import { adoptionParts } from './adoption.ts';
import { addressCheck } from './anomalies.ts';
import { approvalService } from './approvals.ts';
import { openAttestation } from './attestation.ts';
import { incidentAlarms } from './cluster-alarms.ts';
import { type Core, createCore } from './core.ts';
import { restoreMarks, storeUnreadAlarms } from './earlier-alarms.ts';
import { EmergencyUses } from './emergency-uses.ts';
import { watchFailingRequests } from './failing-requests.ts';
import { openFeatures, type PartsOf } from './features.ts';
import { FIRST_KEY_WAIT_MS, FirstLogKey } from './first-log-key.ts';
import { openHistory } from './history.ts';
import { watchAuditDisk, watchDescriptors } from './host-alarms.ts';
import { createSelfTestedKeys, keysOnTokens } from './keys-on-tokens.ts';
import { openMetrics } from './metrics.ts';
import { markIfNew, openDataId, requirePinnedData, requireState } from './missing-data.ts';
import { loadClusterCode } from './optional-features.ts';
import type { BrokerComponents, PreopenedComponents } from './parts.ts';
import type { Platform } from './platform.ts';
import { openPolicy } from './policy.ts';
import { followConfiguration } from './reload.ts';
import { alertOnCopies } from './renewal.ts';
import { startRetention } from './retention.ts';
import { openRetirement } from './retirement.ts';
import { openRotationComponents } from './rotation.ts';
import { openRuntimeManifest } from './runtime-manifest.ts';
import { openSignedLog } from './signed-log.ts';
import { SINKS_LIMIT_MS } from './sinks.ts';
import { StateRecovery } from './state-recovery.ts';
import { StatusReport } from './status-report.ts';
import { LogWitnesses } from './witnesses.ts';

/** Restored keys are held until their tokens are surveyed. Waiting spares callers the refusals, and verifiers an empty key set. */
const RESTORE_SURVEY_WAIT_MS = 20_000;

interface CoreOptions {
  readonly control?: BrokerComponents['control'];
  readonly prepared?: PreopenedComponents;
  /** The core takes it over. By default, the core opens its own. */
  readonly tls?: TlsReloader;
  readonly platform?: Platform;
}

interface Startup extends Pick<BrokerComponents, 'config' | 'log' | 'control' | 'tls' | 'issuers'> {
  readonly prepared: PreopenedComponents | undefined;
  readonly platform: Platform;
  readonly opened: AsyncDisposableStack;
  /** Closes after `opened`. */
  readonly workers: AsyncDisposableStack;
}
type Storage = Awaited<ReturnType<typeof openStorage>>;
type Services = Awaited<ReturnType<typeof openServices>>;
type KeyUseParts = Awaited<ReturnType<typeof openKeyUse>>;

/**
 * Resolves once each token is ready or known to be unavailable. Resources close in reverse order, even after a
 * failed startup. @throws if the state, the policy or the configured isolation is unavailable
 */
export async function openCore(
  config: LastmileConfig,
  log: Log,
  { control, prepared, platform = {}, tls: given = prepared?.tls }: CoreOptions = {},
): Promise<Core> {
  // Load TLS first, so that a certificate without its key fails immediately.
  const tls = given ?? (await TlsReloader.open({ config, log }));
  if (!mayBeJoining(config)) requirePinnedData(config);
  requireState(config);
  // Tokens open after the log but also close after it, because one of them signs the last checkpoint.
  await using workers = new AsyncDisposableStack();
  await using opened = new AsyncDisposableStack();
  opened.use(watchPauses());
  opened.defer(() => tls.close());
  const issuers = prepared?.issuers ?? (await IssuerReloader.open({ config, tls, log }));
  workers.defer(() => issuers.close());
  const storage = await openStorage({
    config,
    log,
    control,
    prepared,
    platform,
    tls,
    issuers,
    workers,
    opened,
  });
  const services = await openServices(storage);
  const { audit, store, signedLog, writes, policy, onTokens, deciding } = services;
  const { manifest, pagesAndEgress } = services;
  const uses: KeyUseParts = await openKeyUse(
    services,
    () => rotations,
    () => features.certificates,
    () => features.wrongNetworks,
  );
  const { keyUse, sharedUses, consumers } = uses;
  const { witnesses, firstLogKey, history } = await startLogSigning(services);
  void services.reconciling.reconciler.schedule();
  const { rotations, plans } = opened.use(
    await openRotationComponents({
      ...onTokens,
      ...deciding,
      signers: signedLog.signers,
      minDecrypt: uses.minDecrypt,
      writes,
      sharedUses,
      consumers,
      onChange: (key) => keyUse.watch.changed(key),
      enqueueNotification: (type, data) =>
        pagesAndEgress.enqueueNotification(type, { origin: audit.origin, ...data }),
      generation: () => manifest.current,
    }),
  );
  const destructions = await Destructions.open({
    ...onTokens,
    ...deciding,
    sharedUses,
    logEvidence: uses.logEvidence,
    refusedDecryptions: uses.refusedDecryptions,
    store: portOf(DestructionRows, store),
    acceptedReads: portOf(AcceptedReadRows, store),
    terms: (key) => policy.current.keyTerms(key),
  });
  opened.defer(() => destructions.close());
  const retiring = opened.use(
    openRetirement({ ...services, ...deciding, sharedUses, destructions, trustDomain: config.trustDomain }),
  );
  opened.use(new DormantRules({ ...deciding, formerMembers: uses.formerMembers }));
  opened.use(startRecordingPublicKeys({ ...services.counting, queries: () => audit.reader.queries() }));
  const retryOnTokens = (): void => {
    onTokens.keys.retrySelfTests();
    void onTokens.pool.marks.tick();
    void onTokens.workloadKeys.search();
    void onTokens.administration.removeLeftovers();
    void history.search();
    void onTokens.unknownVersions.tick();
    void onTokens.restoreHolds.survey();
    void firstLogKey.ensure();
  };
  opened.defer(() => onTokens.pool.marks.close());
  opened.use(onTokens.unknownVersions);
  opened.adopt(setInterval(retryOnTokens, SELF_TEST_RETRY_MS).unref(), clearInterval);
  const features = await openFeatures('afterKeyUse', opened, { ...services, ...deciding, ...uses });
  const callers = await openCallers(services, keyUse, features.wrongNetworks);
  // Await here, or the stacks would be disposed before `assembleCore` takes them over.
  return await assembleCore(services, {
    ...uses,
    ...callers,
    witnesses,
    firstLogKey,
    history,
    rotations,
    plans,
    destructions,
    retiring,
    ...features,
  });
}

/** Opens the state and the audit log, and recovers the state from the log. */
async function openStorage(startup: Startup) {
  const { config, log, prepared, platform, workers, opened } = startup;
  // Make all files created by this process and its children owner-only.
  process.umask(0o077);
  await mkdir(config.state, { recursive: true, mode: 0o700 });
  await mkdir(config.audit.directory, { recursive: true, mode: 0o700 });
  await markIfNew(config.state);
  const store =
    prepared?.store ??
    (await openState(config.state, (copy) =>
      log('info', 'kept a copy of state.db before migrating it', { copy }),
    ));
  opened.defer(() => store.close());
  await claimLogFormat(config.audit.directory);
  const verifier = prepared?.verifier ?? platform.verifier ?? new SignatureVerifier({ isIdleInline: true });
  workers.defer(() => verifier.close());
  const catalog = prepared?.catalog ?? (await KeyCatalog.open(portOf(KeyRows, store), config.audit.key));
  const signedLog = opened.adopt(
    await openSignedLog({ ...prepared, config, store, catalog, platform, log }),
    (open) => open.close(),
  );
  const { audit } = signedLog;
  // The state may be older than the log, so recover it before relying on it or logging in to a token.
  const writes = prepared?.writes ?? new RestrictionWrites();
  const state = opened.adopt(
    await StateRecovery.open({ config, store, audit, platform, log, writes }),
    (open) => open.close(),
  );
  const dataId = await openDataId(config, log);
  const { cluster } = state;
  const clusterCode = cluster && (await loadClusterCode());
  recordReplicaVersionInEntries(audit, cluster);
  catalog.retryWith(writes);
  await catalog.share(cluster);
  if (prepared?.catalog === undefined) startup.tls.followRenewalCa(catalog);
  const typedKeys = opened.use(new TypedKeys({ store, cluster }));
  typedKeys.recover(audit.reader, log);
  const base = { store, cluster, catalog, audit, log };
  return { ...startup, ...base, base, typedKeys, clusterCode, dataId, verifier, signedLog, writes, state };
}

/** Starts the token workers, or adopts those of the broker that this one replaces. */
async function openTokens(storage: Storage, policy: BrokerComponents['policy']) {
  const { config, prepared, workers, opened, base, signedLog, writes, state } = storage;
  const { store, cluster, catalog, audit, log } = base;
  const users = await processUsers(config);
  const freezes = await openFreezes(opened, base, writes, state.hadUnsent);
  const firstLeaf = audit.size;
  const adopted = await prepared?.adoptTokens(audit, cluster);
  const supervise = storage.platform.createTokenAdapter;
  const tokens =
    adopted?.tokens ??
    (await ConfiguredTokens.open({ config, users, store, cluster, writes, audit, supervise, log }));
  workers.defer(() => tokens.close());
  // Close this before the audit log, because every login must be audited.
  opened.defer(() => tokens.flushAudit());
  await tokens.recordUsers(config.tokens);
  const counts = portOf(EncryptionRows, store);
  const proven = adopted ?? createSelfTestedKeys({ config, tokens, catalog, audit, counts, log });
  const onTokens = keysOnTokens({
    config,
    store,
    cluster,
    proven,
    sharedKeys: storage.clusterCode?.shareKeys(opened, { ...base, ...proven, signedLog, policy, config }),
    catalog,
    signedLog,
    freezes,
    log,
    weight: (workload) => policy.current.weight(workload),
    tenantOf: (key) => policy.current.ownership.tenantOfKey(key),
    residencyOf: (key) => policy.current.residencyOf(key),
    certificateProfiles: () => policy.current.certificateProfiles,
  });
  opened.use(onTokens.restoreHolds);
  const adoption = adoptionParts(onTokens.unknownVersions, store, () => audit.reader.queries());
  return { users, freezes, firstLeaf, adopted, tokens, counts, onTokens: { ...onTokens, adoption } };
}

/** Opens what a decision depends on: the policy, tokens, enforcement and approvals. */
async function openServices(storage: Storage) {
  const { config, log, control, prepared, tls, opened, base, store, cluster, catalog, audit, state } =
    storage;
  // Policy and key use depend on approvals, which depend on key use's clock. Late binding breaks the cycle.
  let approvals: ApprovalService | undefined;
  const requireApprovals = (): ApprovalService => {
    if (approvals === undefined) throw new Failure('BUSY', 'approvals cannot be looked up yet');
    return approvals;
  };
  const emergencyUses = opened.use(
    new EmergencyUses({
      origin: audit.origin,
      directory: statePath(config.state, 'emergencyOutbox'),
      hasDestinationsAtStart: config.courier !== undefined,
      log,
    }),
  );
  const { policy, clusterPolicy } = await openPolicy({
    ...base,
    config,
    tls,
    compiled: prepared?.policy,
    platform: storage.platform,
    approvals: () => approvals,
    emergencyUses,
  });
  opened.use(clusterPolicy);
  const hsm = await openTokens(storage, policy);
  const { users, freezes, firstLeaf, adopted, tokens, onTokens } = hsm;
  const refusalNotes = opened.adopt(new RefusedHandshakeLogger(log, systemClock), (open) => open.close());
  const refusedHandshakes = new RefusedHandshakes({
    audit,
    clock: systemClock,
    windowMs: config.audit.refusalWindowMs,
    onFailure: (error) => log('warn', 'cannot audit refused handshakes yet', { error: String(error) }),
  });
  opened.defer(() => refusedHandshakes.close());
  const early = await openFeatures('beforeApprovals', opened, { ...storage, users });
  const { pagesAndEgress } = early;
  emergencyUses.connect(pagesAndEgress.egressReloader);
  const enforcement = await openEnforcement({
    audit,
    store,
    cluster,
    stateDirectory: config.state,
    hostClock: storage.platform.clock,
    isDevelopment: config.profile === 'development',
    approvals: {
      take: async (approvalRequirement) => requireApprovals().take(approvalRequirement),
      revalidateUse: async (approvalRequirement, used) =>
        requireApprovals().revalidateUse(approvalRequirement, used),
      isApproved: async (approvalRequirement) => requireApprovals().isApproved(approvalRequirement),
      approved: async (id, signal) => requireApprovals().approved(id, signal),
    },
    differences: state.differences,
    log,
  });
  opened.defer(() => enforcement.close());
  policy.follow(() => enforcement.carried.forget());
  // A member that starts a staged rollout may go on enforcing the active policy.
  policy.counts?.follow(() => enforcement.carried.forget());
  const { clock } = enforcement;
  const deciding = { ...base, policy, freezes, reader: audit.reader, clock };
  const evidence = new EvidenceStore(new FileStorage(config.audit.directory), audit);
  opened.defer(() => evidence.close());
  const { clusterCode } = storage;
  const others = cluster && clusterCode && new clusterCode.SharedApprovals(cluster, store);
  approvals = approvalService({
    ...deciding,
    others,
    evidence,
    pagesAndEgress,
    stateDirectory: config.state,
  });
  opened.defer(() => requireApprovals().close());
  const { unfounded } = await approvals.start(audit.reader);
  if (unfounded > 0) state.differences.add('approval', 'contradicted by the audit log', undefined, unfounded);
  await state.settle(onTokens.encryptions);
  await tls.record.open(audit);
  const { configuration, manifest } = openRuntimeManifest({ ...storage, policy, tokens });
  if (control) {
    control.storedData = {
      store,
      catalog,
      activePolicy: parsedOnce(
        () => policy.current.hash,
        async (hash) => {
          const bytes = await policy.read(hash);
          return (
            bytes && (await readPolicy({ bytes, options: { isInForce: true }, before: undefined })).loaded
          );
        },
      ),
    };
  }
  const counting = { ...onTokens, configuration, audit, catalog, pagesAndEgress, firstLeaf, log };
  const needs = { ...storage, ...deciding, ...counting, manifest, isSuccessor: adopted !== undefined };
  const features = { ...early, ...(await openFeatures('beforeKeyUse', opened, needs)) };
  const decisions = { policy, clusterPolicy, enforcement, approvals, emergencyUses, evidence, deciding };
  const reporting = { refusalNotes, refusedHandshakes, counting };
  return { ...storage, ...hsm, ...decisions, ...reporting, ...features, features, configuration, manifest };
}

/** Opens key use. Rotations, certificates and alerts open after it, so they are bound late. */
async function openKeyUse(
  services: Services,
  rotations: () => BrokerComponents['rotations'],
  certificates: () => BrokerComponents['certificates'],
  wrongNetworks: () => BrokerComponents['wrongNetworks'],
) {
  const { log, tls, opened, store, cluster, catalog, audit, writes, verifier } = services;
  const { policy, freezes, sinks, enforcement, configuration, manifest, clusterCode } = services;
  const { encryptions, keys, pool, sharedKeys } = services.onTokens;
  const consumers = opened.adopt(
    await KeyConsumers.open({
      store: portOf(ConsumerRows, store),
      cluster,
      now: () => enforcement.clock.now(),
      pruningTime: () => pruningTime(enforcement.clock),
      after: (milliseconds, run) => systemClock.after(milliseconds, run),
      log,
    }),
    (open) => open.close(),
  );
  announceControlAddress(cluster, configuration.current.listen.control);
  const freshness = cluster && freshnessOf(cluster, () => configuration.current.cluster!.graceMs);
  const { reader } = audit;
  const generation = (): number => manifest.current;
  const mayHaveHadPeers = cluster !== undefined || new RestoreRows(store).last() !== undefined;
  const formerMembers = mayHaveHadPeers
    ? opened.use(new FormerMembers({ cluster, store, reader, generation }))
    : undefined;
  const sharedGaps =
    cluster &&
    clusterCode &&
    opened.use(new clusterCode.SharedGaps({ cluster, store, audit, votes: portOf(ApprovalRows, store) }));
  const peerQueries = sharedKeys === undefined ? NO_PEERS : sharedKeys.peerQueries;
  const sharedUses = new SharedUses(peerQueries, consumers, reader, formerMembers ?? NO_FORMER_MEMBERS);
  const { clock } = enforcement;
  const refusedDecryptions = new RefusedDecryptions({ catalog, reader, clock });
  const logEvidence = new LogEvidence({ catalog, reader, clock, refusedDecryptions, peerQueries });
  const minDecrypt = await MinDecryptVersions.open(portOf(MinDecryptRows, store), catalog, cluster, writes);
  const certificateStatus = opened.use(new CertificateStatus({ store, cluster, catalog }));
  const members =
    cluster &&
    clusterCode &&
    opened.use(
      new clusterCode.MemberFitness({ cluster, keys, fitness: pool.fitness, isServing: isServingPeer }),
    );
  const keyUse: KeyUse = new KeyUse({
    renewalLines: services.renewal.lines,
    certificateStatus,
    needsOrigin: (planned) => needsOrigin(planned, tls.bundles, tls.peoplePrefix),
    onIssued: (certificate) => certificates().issued(certificate),
    policy: () => policy.current,
    isPolicySuperseded: () => policy.isSuperseded,
    administrators: () => configuration.current.administrators,
    catalog,
    keyPools: new KeyPools({ store, catalog, keys, freezes, cluster }),
    typedKeys: services.typedKeys,
    minDecrypt,
    refusedDecryptions,
    emergencyUses: services.emergencyUses,
    onWrongNetwork: (caller, operation) => wrongNetworks().report(caller, operation),
    keys,
    pool,
    freezes,
    freshness,
    members,
    audit,
    sinks,
    verifier,
    enforcer: enforcement.enforcer,
    requests: enforcement.requests,
    responseCacheLimits: services.platform.responseCacheLimits,
    clock: enforcement.clock,
    encryptions,
    generation: () => manifest.current,
    rotationOf: (key) => rotations().of(key),
    confirmations: rotations,
    consumers,
    log,
  });
  opened.defer(() => keyUse.close());
  policy.follow(() => keyUse.watch.changed());
  // Stop watching files before the rest shuts down.
  opened.defer(() => {
    tls.close();
    policy.close();
  });
  return {
    consumers,
    freshness,
    logEvidence,
    formerMembers,
    sharedGaps,
    sharedUses,
    minDecrypt,
    refusedDecryptions,
    keyUse,
    certificateStatus,
  };
}

/** Waits for the tokens' logins, then tests and connects the key that signs the audit log. Waits for no other key. */
async function startLogSigning(services: Services) {
  const { config, log, prepared, opened, signedLog, policy, pagesAndEgress } = services;
  const { tokens, adopted, onTokens, counting, manifest } = services;
  const { keys, pool } = onTokens;
  tokens.watch((token) => {
    manifest.tokenChanged(token);
    void onTokens.restoreHolds.survey();
  });
  // The program is hashed while the workers start. An upgrade does not wait: requests are held, and tokens were retried.
  if (adopted === undefined || prepared?.handedOverSize === undefined)
    await Promise.all([tokens.settled(), describeProgram()]);
  opened.defer(() => tokens.workers.close());
  await tokens.workers.begin();
  const probe = new TokenProbe(
    tokens.all,
    (token) => pool.health(token),
    () => pool.pump(),
  );
  opened.defer(() => probe.close());
  const witnesses = opened.use(await LogWitnesses.open({ config, signedLog, pagesAndEgress, log }));
  await witnesses.start(() => signedLog.connectSigner(keys), prepared?.handedOverSize !== undefined);
  await onTokens.administration.removeLeftovers();
  await waitAtMost(RESTORE_SURVEY_WAIT_MS, onTokens.restoreHolds.start());
  const history = opened.use(await openHistory(services));
  const firstLogKey = opened.use(new FirstLogKey({ ...counting, policy }));
  await waitAtMost(FIRST_KEY_WAIT_MS, firstLogKey.ensure());
  return { witnesses, firstLogKey, history };
}

/** The function returns false for a workload that is frozen or has no rule. */
function accessCheck({ configuration, deciding }: Services): (spiffeId: string) => boolean {
  const { policy, freezes, clock } = deciding;
  return (spiffeId) => {
    if (configuration.current.administrators.includes(spiffeId)) return true;
    if (freezes.isFrozen('workload', spiffeId)) return false;
    return hasPolicyAccess(policy.current, spiffeId, clock.now());
  };
}

/** Opens attestation, and the records of client certificates and refused workloads. */
async function openCallers(
  services: Services,
  keyUse: KeyUse,
  wrongNetworks: BrokerComponents['wrongNetworks'],
) {
  const { config, log, tls, issuers, opened, deciding, evidence, configuration, manifest, renewal } =
    services;
  const { freezes } = deciding;
  const hasAccess = accessCheck(services);
  const refusedWorkloads = new RefusedWorkloads({ hasAccess, freezes, now: () => performance.now() });
  tls.countLockedOutBy((authority) => refusedWorkloads.countLockedOutBy(authority));
  const attesting = opened.use(
    openAttestation({
      ...deciding,
      logins: refusedWorkloads,
      stopsAtAddress: addressCheck({ ...services, wrongNetworks }),
      settings: () => configuration.current.attestation,
      appraiser: issuers.appraiser,
      hardware: issuers.hardware,
      statements: issuers.statements,
      tls,
      callerValidator: keyUse.callerValidator,
      evidence,
      generation: () => manifest.current,
    }),
  );
  const isKeyRetired = (workload: string, key: string): boolean => {
    if (freezes.isFrozen('credential', key)) return true;
    // Its host may have renewed at another member.
    return renewal.lines.isOptedIn(workload) && renewal.successors.hasRenewed({ workload, firstKey: key });
  };
  const clientCertificates = opened.use(
    await ClientCertificates.open({ directory: config.state, hasAccess, isKeyRetired, now: Date.now, log }),
  );
  if (services.cluster !== undefined) {
    const { ReplacedCertificates } = await loadClusterCode();
    opened.use(new ReplacedCertificates(services.cluster, clientCertificates, Date.now));
  }

  return { attesting, clientCertificates, refusedWorkloads };
}

/** Adds monitoring and reloading, and hands everything that is open to the core. */
async function assembleCore(
  services: Services,
  started: KeyUseParts &
    PartsOf<'afterKeyUse'> &
    Pick<
      BrokerComponents,
      | 'witnesses'
      | 'firstLogKey'
      | 'history'
      | 'rotations'
      | 'plans'
      | 'destructions'
      | 'retiring'
      | 'attesting'
      | 'clientCertificates'
      | 'refusedWorkloads'
    >,
): Promise<Core> {
  const { config, log, control, tls, issuers, workers, opened, store, cluster, audit, signedLog } = services;
  const { policy, freezes, tokens, configuration, sinks, refusalNotes } = services;
  const { freshness, witnesses } = started;
  let isClosing = false;
  let report: StatusReport | undefined;
  const carried = await CarriedAlarms.open(config.state, log);
  const parts: BrokerComponents = {
    ...services.onTokens,
    ...services.features,
    ...started,
    config,
    users: services.users,
    log,
    tls,
    issuers,
    configuration,
    files: new StaleFileDetector({ config: () => configuration.current, tokens: tokens.all }),
    signedLog,
    state: services.state,
    dataId: services.dataId,
    cluster,
    catalog: services.catalog,
    typedKeys: services.typedKeys,
    freezes,
    policy,
    clusterPolicy: services.clusterPolicy,
    enforcement: services.enforcement,
    budgets: new BudgetSurvey({
      policy: () => policy.current,
      usage: new BudgetUsage(store),
      carried: services.enforcement.carried,
      periods: services.enforcement.periods,
      windows: services.enforcement.windows,
      clock: services.enforcement.clock,
      cluster,
      hasActiveVersion: (key) => services.catalog.versions(key).some(({ state }) => state === 'active'),
    }),
    approvals: services.approvals,
    emergencyUses: services.emergencyUses,
    manifest: services.manifest,
    versionSkew: opened.use(
      cluster &&
        (await VersionSkewMonitor.open(cluster, {
          program: await describeProgram(),
          configuration,
          tls,
          tokens,
          stateDirectory: config.state,
          log,
        })),
    ),
    refusedHandshakes: services.refusedHandshakes,
    carried,
    failingRequests: watchFailingRequests(
      { keys: services.onTokens.keys, freezes, carried },
      accessCheck(services),
      opened,
    ),
    requests: new RequestCounter(),
    control,
    descriptors: watchDescriptors(tokens, log, opened),
    auditDisk: watchAuditDisk(audit, log, opened),
    gateways: () => report?.gatewayProcesses() ?? [],
    notServing: () => notServingReasons(parts.servingSources()),
    servingSources: () => ({
      isClosing: isClosing || control?.isDraining === true,
      auditFailure: audit.failure?.message,
      unreachable: unreachableReasons(
        {
          tls,
          allowsSelfSigned: configuration.current.attestation.selfSigned,
          gateways: parts.gateways(),
        },
        Date.now(),
      ),
      overdueSinks: sinks.obstacles(),
      staleView: freshness?.isBeyondGrace() === true ? graceExceededMessage(freshness) : undefined,
      tokens: tokens.all,
      isTokenFrozen: (name) => freezes.isFrozen('token', name),
      hasNoUsableKey: parts.workloadKeys.areAllUnusable,
    }),
  };
  alertOnCopies(parts);
  restoreMarks(parts);
  await sinks.settled(SINKS_LIMIT_MS.start);
  if (cluster !== undefined) opened.use(services.clusterCode?.auditAbsences({ store, cluster, audit, log }));
  report = new StatusReport(parts, opened.use(openClusterStatus(parts)));
  // The metrics file closes while its sources are still open, so that its last write shows the broker as not serving.
  const metrics = await openMetrics(parts, report, opened, { isSuccessor: services.adopted !== undefined });
  opened.use(parts.carried);
  opened.defer(() => storeUnreadAlarms(parts));
  opened.use(cluster?.watch(() => void incidentAlarms(parts)));
  opened.defer(issuers.recordTo(audit));
  followConfiguration(parts);
  startRetention(parts, store);
  opened.defer(() => configuration.close());
  opened.defer(() => {
    isClosing = true;
  });
  const closing = workers.move();
  const writing = closing.use(opened.move());
  closing.defer(() => witnesses.flush());

  return createCore(parts, {
    report,
    metrics,
    store,
    counts: services.counts,
    refusedPeer: (peer) => refusalNotes.note(peer),
    writing,
    closing,
  });
}
