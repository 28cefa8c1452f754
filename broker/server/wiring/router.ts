/** Connects each API method to the component that handles it. */

import { hostOfPeer } from '../../../policy/names/peer-address.ts';
import type { Place } from '../../../policy/names/share.ts';
import { approvalsHandlers } from '../../api/control/approvals-service.ts';
import { operatorHandlers } from '../../api/operator-service.ts';
import type { KeyUseHandlers } from '../../api/wire/handler.ts';
import { Router } from '../../api/wire/router.ts';
import type { TrailSource } from '../../api/wire/trail-page.ts';
import { keyUseHandlers } from '../../api/workload/key-use-service.ts';
import { ownApprovalHandlers } from '../../api/workload/own-approvals.ts';
import { TRAIL_OPERATION } from '../../api/workload/own-entries.ts';
import { onlyFromOwnNetwork } from '../../api/workload/own-network.ts';
import { ownTrailHandler } from '../../api/workload/own-trail.ts';
import { RECEIPT_OPERATION, receiptSource } from '../../api/workload/receipts.ts';
import type { Metrics } from '../../common/telemetry/metrics.ts';
import { ProofVerifier } from '../../identity/proof/proofs.ts';
import { exactly, type ResponseOf } from '../../proto/message-types.ts';
import { peerAddresses } from '../cluster/control-addresses.ts';
import { clusterHandlingOf } from '../cluster/replica-wiring.ts';
import { storedPolicies } from '../policy/reader.ts';
import { configEditRefusal } from '../reload/config-edits.ts';
import { activeSettings } from '../reload/trust-files.ts';
import { addressCheck } from './anomalies.ts';
import { evidenceSources } from './evidence-sources.ts';
import type { ConnectionControl } from './gateways.ts';
import type { BrokerComponents } from './parts.ts';
import { describeFiles, reloadAll } from './reload.ts';
import { renewalHandler } from './renewal.ts';
import type { StatusReport } from './status-report.ts';

function workloadHandlers(parts: BrokerComponents, trails: TrailSource): KeyUseHandlers {
  const { policy, keyUse, approvals, enforcement } = parts;
  const { audit } = parts.signedLog;
  const { evidence } = parts.attesting;
  const { callerValidator, admission } = keyUse;
  const checks = { callerValidator, stopsAtAddress: addressCheck(parts) };
  const handlers = keyUseHandlers(keyUse, receiptSource(audit.reader, evidence), {
    profileOf: (id) => policy.current.certificateProfile(id),
    notBeforeOf: (...asked) => policy.current.jwtNotBefore(...asked),
    now: () => enforcement.clock.now(),
  });
  const trail = ownTrailHandler({ ...trails, callerValidator, admission, audit, evidence });
  return {
    ...handlers,
    ...ownApprovalHandlers(approvals, callerValidator, checks.stopsAtAddress, admission),
    GetReceipt: onlyFromOwnNetwork(checks, RECEIPT_OPERATION, handlers.GetReceipt),
    GetTrail: onlyFromOwnNetwork(checks, TRAIL_OPERATION, trail),
  };
}

/** @param connections controls the connections of the gateways that this router serves */
export function createRouter(
  parts: BrokerComponents,
  {
    report,
    metrics,
    connections,
  }: {
    readonly report: StatusReport;
    readonly metrics: Metrics;
    readonly connections: ConnectionControl;
  },
): Router {
  const { config, log, signedLog, policy, keyUse, approvals, enforcement, tokens, encryptions, pool } = parts;
  const { audit } = signedLog;
  const trails = { exported: () => audit, verifierKeys: () => signedLog.signers.verifierKeys() };
  const placeOf = (id: string, peer: string): Place => {
    const address = hostOfPeer(peer);
    if (!audit.worksFrom(id, address)) return 'outside';
    return policy.current.missesNetworks(id, address) ? 'untied' : 'inside';
  };
  const proofs = new ProofVerifier(
    () => parts.tls.brokerId,
    Date.now,
    ({ identity, peer }) => placeOf(identity.spiffeId.id, peer),
  );
  return new Router({
    keyUse: workloadHandlers(parts, trails),
    attestation: parts.attesting.handlers,
    renewCertificate: renewalHandler(parts),
    credentials: parts.attesting.credentials,
    log,
    tracer: parts.telemetryExporter,
    approvalLink: parts.pagesAndEgress.approvalLink,
    operators: new Map([
      ...approvalsHandlers({
        admission: keyUse.admission,
        approvals,
        callerValidator: keyUse.callerValidator,
        decideMethod: (query) => policy.current.decideMethod(query),
        audit,
      }),
      ...operatorHandlers({
        policy: () => policy.current,
        keyUse,
        trustDomains: () => parts.configuration.current.trustDomains.map(({ name }) => name),
        catalog: parts.catalog,
        evidenceSources: () => evidenceSources(parts.configuration.current),
        evidence: parts.attesting.evidence,
        publishedAt: (name) => parts.publication?.placeOf(name) ?? '',
        administration: parts.administration,
        adoption: parts.adoption,
        lifecycle: parts.lifecycle,
        rotations: parts.rotations,
        plans: () => parts.plans,
        destructions: parts.destructions,
        retirement: parts.retiring.retirement,
        sharedUses: parts.sharedUses,
        formerMembers: parts.formerMembers,
        sharedGaps: parts.sharedGaps,
        minDecrypt: parts.minDecrypt,
        typedKeys: parts.typedKeys,
        consumers: parts.consumers,
        keys: parts.keys,
        certificates: parts.certificates,
        peoplePrefix: () => parts.configuration.current.peopleCa?.prefix,
        freezes: parts.freezes,
        writes: parts.state.writes,
        encryptionsReserved: (name, version) => encryptions.reserved(name, version),
        audit,
        flushRefusals: () => Promise.all([audit.flushRefusals(), parts.refusedHandshakes.flush()]),
        reader: audit.reader,
        otherOrigins: () => parts.cluster?.peers().map(({ origin }) => origin) ?? [],
        hasUnsent: () => (parts.cluster?.unsentCount ?? 0) > 0,
        otherAddresses: () => peerAddresses(parts.cluster),
        heads: audit.heads,
        generation: () => parts.manifest.current,
        logKeyName: config.audit.key,
        ...trails,
        status: (waitMs) => report.status(waitMs),
        alarms: () => report.alarms.recent(),
        reconciler: parts.reconciling.reconciler,
        anomalies: parts.anomalies,
        attestation: {
          source: () => parts.configuration.current.broker.evidence,
          certificate: () => parts.tls.material('control').certificate,
          manifest: parts.manifest,
        },
        unblockToken: (name) => tokens.unblock(name),
        acceptToken: (name, serial) => tokens.accept(name, serial),
        drainToken: (name, check) => tokens.drain(name, check),
        undrainToken: (name) => tokens.undrain(name),
        workers: () => tokens.workers,
        pinDates: parts.pinDates,
        marks: pool.marks,
        fitness: pool.fitness,
        tokenLoad: (token) => pool.load(token),
        budgets: parts.budgets,
        renewals: { monitor: parts.renewal.monitor, clients: parts.clientCertificates },
        policies: () => policy,
        storedPolicy: storedPolicies(policy, parts.clusterPolicy ?? policy),
        clusterPolicy: parts.clusterPolicy,
        brokerFiles: () => describeFiles(parts.configuration.current),
        checkConfigEdit: (edit) => configEditRefusal(edit, parts.configuration.current.file, policy.current),
        configuration: () => ({
          reload: (by) => reloadAll(parts, by),
          diff: async (content, name) =>
            exactly<ResponseOf<'Admin', 'DiffConfiguration'>>()(
              await parts.configuration.diff(content, name),
            ),
        }),
        approvals: () => approvals,
        securitySettings: () =>
          activeSettings(
            parts,
            parts.pagesAndEgress.egressReloader,
            parts.state.membership?.recordedMembers(),
          ),
        grantedApprovals: () => approvals.granted(),
        administrators: () => parts.configuration.current.administrators,
        clock: enforcement.clock,
        control: parts.control,
        membership: parts.state.membership?.changes(approvals),
        snapshots: parts.state.snapshots,
        repairs: parts.state.repairs?.(
          () => policy.read(policy.current.hash),
          // The lost records may have created key versions, which would otherwise be found only at the next login.
          () => void parts.unknownVersions.search([]),
        ),
      }),
    ]),
    audit,
    clusterMiddleware: clusterHandlingOf(parts, report.cluster),
    prove: proofs.prove,
    notServing: parts.notServing,
    onEnd: ({ service, name }, reason, milliseconds) => {
      parts.requests.count(`${service}.${name}`, reason ?? 'OK');
      if (service === 'KeyUse') parts.clusterPolicy?.count(name, reason, milliseconds);
      metrics.took(`${service}.${name}`, milliseconds);
    },
    onCallerEnd: (identity, reason) => parts.refusedWorkloads.requestEnded(identity, reason),
    keyUses: parts.failingRequests,
    onAuthenticated: (connection, spiffeId) => connections.attested(connection, spiffeId),
    placeOf,
    onOverQuota: (connection) => connections.reject(connection, 'too many refused requests'),
    onInternalError: (method, error) =>
      log('error', 'internal error', {
        method,
        error: error instanceof Error ? (error.stack ?? error.message) : String(error),
      }),
  });
}
