/** Builds the components that exchange evidence for credentials and verify those credentials. */

import type { PolicySet } from '../../../policy/decision.ts';
import { hostOfPeer } from '../../../policy/names/peer-address.ts';
import type { AttestationHandlers } from '../../api/wire/handler.ts';
import { attestationHandlers } from '../../api/workload/attestation-service.ts';
import { claimSetsOf } from '../../approvals/request/verified-claims.ts';
import { RunActors } from '../../approvals/run-actors.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import type { EvidenceStore } from '../../audit/write/evidence-store.ts';
import { pruningTime, type ScheduleClock } from '../../common/schedule-clock.ts';
import type { Caller } from '../../identity/caller.ts';
import { identityFacts } from '../../identity/caller-facts.ts';
import type { CallerValidator } from '../../identity/caller-validator.ts';
import { createBearerBinder } from '../../identity/credential/bindings.ts';
import { Credentials } from '../../identity/credential/credentials.ts';
import { CredentialExchange, type LoginObserver } from '../../identity/credential/exchange.ts';
import { followRebinds } from '../../identity/credential/rebinds.ts';
import type { Appraiser } from '../../identity/verifier/appraiser.ts';
import type { HardwareAppraiser } from '../../identity/verifier/parent/hardware-appraiser.ts';
import type { StatementAppraiser } from '../../identity/verifier/parent/statement-appraiser.ts';
import { hasAuthority, type TrustBundles } from '../../identity/x509/trust-bundle.ts';
import type { BrokerClock } from '../../keyuse/enforcement/clock.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { Freezes } from '../../state/freezes.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { BearerRows } from '../../state/tables/bearer-rows.ts';
import type { AttestationConfig } from '../config/attestation.ts';

interface AttestingOptions {
  readonly settings: () => Pick<AttestationConfig, 'credentialLifetimeMs' | 'selfSigned'>;
  readonly logins?: LoginObserver;
  readonly appraiser: Appraiser;
  readonly hardware: Pick<HardwareAppraiser, 'activate' | 'appraise' | 'isTrusted'>;
  readonly statements: StatementAppraiser;
  readonly tls: { readonly bundles: TrustBundles };
  readonly policy: { readonly current: PolicySet };
  readonly callerValidator: CallerValidator;
  readonly stopsAtAddress: (caller: Caller, operation: string) => boolean;
  readonly freezes: Pick<Freezes, 'rules'>;
  readonly store: StateStore;
  readonly cluster?: Cluster | undefined;
  readonly audit: AuditLog;
  readonly evidence: EvidenceStore;
  readonly generation: () => number;
  readonly clock: ScheduleClock &
    Partial<Pick<BrokerClock, 'identityNow' | 'earliestIdentityNow' | 'staysExpired'>>;
}

export interface AttestationComponents extends AsyncDisposable {
  readonly handlers: AttestationHandlers;
  readonly credentials: Credentials;
  readonly evidence: EvidenceStore;
}

export function openAttestation(options: AttestingOptions): AttestationComponents {
  const { settings, appraiser, tls, policy, callerValidator, freezes, store, cluster, evidence, clock } =
    options;
  const { hardware, statements } = options;
  const now = () => clock.identityNow?.() ?? clock.now();
  const rulesOf = (caller: Caller) =>
    policy.current
      .ownRules(caller.identity.spiffeId.id, {
        ...identityFacts(caller),
        now: clock.now(),
        clockDoubtMs: clock.uncertaintyMs(),
        peerAddress: hostOfPeer(caller.peer),
      })
      .map((rule) =>
        freezes.rules.has(rule.id) ? { ...rule, missing: ['the rule is frozen', ...rule.missing] } : rule,
      );
  const rolesOf = (caller: Caller) => policy.current.ownRoles(caller.identity.spiffeId.id);
  const credentials = new Credentials({
    now,
    allowsSelfSigned: () => settings().selfSigned,
    isSignerTrusted: (signer) =>
      appraiser.isTrusted(signer) || hardware.isTrusted(signer) || statements.isTrusted(signer),
    subjectsOf: (statement) => statements.subjectsOf(statement),
    isAuthorityTrusted: (trustDomain, sha256) => hasAuthority(tls.bundles, trustDomain, sha256),
  });
  const bearers = portOf(BearerRows, store);
  const following = cluster && followRebinds(cluster, bearers, credentials);
  const actors = new RunActors({ state: store, policy: () => policy.current });
  const exchange = new CredentialExchange({
    ...options,
    credentials,
    bind: createBearerBinder(bearers, now, cluster !== undefined, () =>
      Math.min(pruningTime(clock), clock.earliestIdentityNow?.() ?? now()),
    ),
    recordActors: (attested) => actors.recordApprovers(claimSetsOf(attested)),
    hasRole: (spiffeId) => hasRole(policy.current, spiffeId),
    hasRule: (caller) => rulesOf(caller).length > 0,
    now,
  });
  return {
    handlers: attestationHandlers({ exchange, callerValidator, rulesOf, rolesOf, statements, now }),
    credentials,
    evidence,
    [Symbol.asyncDispose]: async () => following?.[Symbol.dispose](),
  };
}

export function hasRole(policy: PolicySet, spiffeId: string): boolean {
  const { effect, isMember } = policy.decideMethod({ spiffeId, method: 'Admin.GetStatus' });
  return (
    effect === 'allow' ||
    isMember === true ||
    [...policy.approvers.values()].some((one) => one.spiffeId === spiffeId)
  );
}
