/** Assembles the handlers of the Admin and Audit services. */

import type { AnomalyMonitor } from '../incident/findings/monitor.ts';
import type { Reconciler } from '../incident/reconciliation/reconciler.ts';
import type { BudgetSurvey } from '../keyuse/enforcement/rate-limits/budget-survey.ts';
import type { BrokerFiles } from '../proto/gen/lastmile/v1/BrokerFiles.ts';
import type { ResponseOf } from '../proto/message-types.ts';
import {
  type BrokerAttestation,
  serveBrokerAttestation,
} from './control/audit/broker-attestation-service.ts';
import type { StoredPolicy } from './control/audit/explain-entry.ts';
import { serveExport } from './control/audit/export-service.ts';
import { serveFindings } from './control/audit/findings-service.ts';
import { type GapRecord, serveGaps } from './control/audit/gap-service.ts';
import { type QueryableLog, serveAuditQueries } from './control/audit/query-service.ts';
import { serveReconciliation } from './control/audit/reconciliation-service.ts';
import { type ReviewServices, serveReviews } from './control/audit/review-service.ts';
import { type AuditServices, serveAudit } from './control/audit-service.ts';
import {
  type BrokerControl,
  type StateSnapshots,
  serveBroker,
  serveSnapshots,
} from './control/broker-service.ts';
import { serveBudgets } from './control/budget-service.ts';
import { type CertificateServices, serveCertificates } from './control/certificate-service.ts';
import { describeClock, type OperatorClock, serveClock } from './control/clock-service.ts';
import { type MembershipControl, serveMembership } from './control/cluster/membership-service.ts';
import { type OperatorConfiguration, serveConfiguration } from './control/config-service.ts';
import { serveFinalLogs } from './control/final-log-service.ts';
import { describeFreezes, type FreezeServices, serveFreezes } from './control/freeze-service.ts';
import { serveInventory } from './control/inventory-service.ts';
import { type DestructionServices, serveKeyDestruction } from './control/keys/key-destruction-service.ts';
import { serveKeyLifecycle } from './control/keys/key-lifecycle-service.ts';
import { type RetirementServices, serveKeyRetirement } from './control/keys/key-retirement-service.ts';
import { serveKeyRotations } from './control/keys/key-rotation-service.ts';
import { type KeyServices, serveKeys } from './control/keys/key-service.ts';
import { serveLogKey } from './control/keys/log-key-service.ts';
import { serveMinDecrypt } from './control/keys/min-decrypt-service.ts';
import { type PlanServices, servePlans } from './control/keys/plan-service.ts';
import { serveReadmission } from './control/keys/readmission-service.ts';
import { serveUnknownVersions, type UnknownVersionParts } from './control/keys/unknown-version-service.ts';
import { type OperatorMethodsServices, operatorMethods } from './control/operator-methods.ts';
import { servePinDates } from './control/pin-date-service.ts';
import {
  type CheckConfigEdit,
  type ClusterPolicyControl,
  type PolicyVersions,
  servePolicies,
} from './control/policy-service.ts';
import { describeRenewals, type RenewalServices, serveDismissals } from './control/renewal-service.ts';
import { type Repairs, serveRepairs } from './control/repair-service.ts';
import { serveTenants } from './control/tenant-service.ts';
import { describeTokens, serveTokens, type TokenServices } from './control/token-service.ts';
import { serveWorkers, type WorkerServices } from './control/worker-service.ts';
import type { Handler } from './wire/handler.ts';
import type { TrailSource } from './wire/trail-page.ts';

export interface OperatorServices
  extends OperatorMethodsServices,
    KeyServices,
    TokenServices,
    WorkerServices,
    ReviewServices,
    FreezeServices,
    TrailSource,
    AuditServices {
  readonly reader: AuditServices['reader'] & QueryableLog;
  readonly catalog: KeyServices['catalog'];
  readonly freezes: FreezeServices['freezes'];
  readonly destructions: DestructionServices['destructions'];
  readonly retirement: RetirementServices['retirement'];
  readonly sharedUses: DestructionServices['sharedUses'];
  readonly certificates: CertificateServices['certificates'];
  readonly peoplePrefix: CertificateServices['peoplePrefix'];
  /** Returns a GetStatusResponse without `clock`, `tokens` and `freezes`, which are added here. */
  /** Waits at most `waitMs` for the checks that read a disk. */
  readonly status: (waitMs: number) => Promise<ResponseOf<'Admin', 'GetStatus'>>;
  readonly logKeyName: string;
  readonly plans: PlanServices['plans'];
  readonly storedPolicy?: StoredPolicy;
  readonly policies: () => PolicyVersions;
  /** Absent on a standalone broker. */
  readonly clusterPolicy?: ClusterPolicyControl | undefined;
  readonly configuration: () => OperatorConfiguration;
  readonly brokerFiles?: () => Promise<BrokerFiles>;
  readonly checkConfigEdit?: CheckConfigEdit;
  readonly clock: OperatorClock;
  readonly budgets?: BudgetSurvey;
  readonly renewals?: RenewalServices;
  readonly snapshots?: StateSnapshots | undefined;
  /** Absent on a standalone broker. */
  readonly repairs?: Repairs | undefined;
  /** Absent on a standalone broker. */
  readonly membership?: MembershipControl | undefined;
  /** Absent on a standalone broker. */
  readonly sharedGaps?: GapRecord | undefined;
  readonly adoption?: UnknownVersionParts;
  readonly reconciler?: Reconciler | undefined;
  readonly anomalies?: AnomalyMonitor | undefined;
  readonly attestation?: BrokerAttestation;
  /** Absent if no service is running, as in `lastmile init`. */
  readonly control?: BrokerControl | undefined;
}

/** Only the policy's `roles` grant access. Changes and reads of entries are audited before the response. */
export function operatorHandlers(services: OperatorServices): ReadonlyMap<string, Handler> {
  const handlers = new Map<string, Handler>();
  const methods = operatorMethods(services, handlers);
  methods.serve('Admin', 'GetStatus', async ({ listRenewals }, _permission, call) => ({
    ...(await services.status(Math.max(0, call.answerBy - performance.now()))),
    clock: describeClock(services.clock),
    tokens: describeTokens(services),
    freezes: describeFreezes(services),
    renewals: listRenewals && services.renewals ? describeRenewals(services.renewals) : null,
  }));
  serveKeys(methods, services);
  if (services.adoption !== undefined) serveUnknownVersions(methods, services, services.adoption);
  serveKeyLifecycle(methods, services);
  serveKeyRotations(methods, services);
  serveLogKey(methods, services);
  servePlans(methods, services);
  serveMinDecrypt(methods, services);
  serveKeyDestruction(methods, services);
  serveKeyRetirement(methods, services);
  serveCertificates(methods, services);
  serveTokens(methods, services);
  serveInventory(methods, services);
  serveWorkers(methods, services);
  if (services.pinDates !== undefined) servePinDates(methods, services, services.pinDates);
  serveReadmission(methods, services);
  if (services.reconciler !== undefined) serveReconciliation(methods, services.reconciler);
  if (services.anomalies !== undefined) serveFindings(methods, services.anomalies, services);
  serveFreezes(methods, services);
  if (services.renewals !== undefined) serveDismissals(methods, services.renewals);
  serveReviews(methods, services);
  servePolicies(methods, services.policies, services);
  if (services.budgets !== undefined) serveBudgets(methods, services.budgets);
  serveTenants(methods, services);
  serveConfiguration(methods, services.configuration);
  serveClock(methods, services.clock);
  if (services.control !== undefined) serveBroker(methods, services.control, services.brokerFiles);
  if (services.snapshots !== undefined) serveSnapshots(methods, services.snapshots);
  serveAuditQueries(methods, services);
  serveRepairs(methods, services.repairs);
  serveMembership(methods, services.membership);
  serveFinalLogs(methods, services);
  serveGaps(methods, services);
  serveExport(methods, services);
  serveAudit(methods, services);
  if (services.attestation !== undefined) serveBrokerAttestation(methods, services.attestation, services);
  return handlers;
}
