/** Builds the broker's report for `status` and the startup banner. */

import { getFips } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { Custody } from '../../../hsm-adapters/adapter.ts';
import { formatSourceIssue } from '../../../policy/source/source-issue.ts';
import type { Repairs } from '../../api/control/repair-service.ts';
import type { Gateway } from '../../api/gateway/parent/gateway-supervisor.ts';
import { REFUSALS } from '../../api/gateway/protocol.ts';
import { lastmile } from '../../common/command-hint.ts';
import { VERSION } from '../../common/telemetry/version.ts';
import { messageOf } from '../../common/unknown.ts';
import { perTokenKeysIn } from '../../keys/public-keys.ts';
import { exactly, type ResponseOf } from '../../proto/message-types.ts';
import type { KeyUseMethod } from '../../proto/methods.ts';
import { issuerKeyWarnings, issuerWarnings } from '../policy/issuer-validity.ts';
import { dataIdAdvice } from '../recovery/data-id.ts';
import { readOnlyPathWarnings } from '../reload/read-only-paths.ts';
import type { ClusterStatus } from '../status/cluster-status.ts';
import { diskWarnings } from '../status/disks.ts';
import { logKeyWarnings } from '../status/log-key.ts';
import { lowBudgetWarnings } from '../status/low-budgets.ts';
import { lowKeyPools, lowKeyPoolWarnings } from '../status/low-key-pools.ts';
import { markWarnings } from '../status/mark-warnings.ts';
import { messageLimitWarnings } from '../status/message-limits.ts';
import { quorumWarnings } from '../status/quorums.ts';
import { rotationWarnings } from '../status/rotations.ts';
import { sealedPinWarnings } from '../status/sealed-pins.ts';
import { metricsFileWarnings, notIsolatedWarning } from '../status/shared-user.ts';
import { singleTokenWarnings } from '../status/single-token.ts';
import { destructionWarnings, stalledScheduleWarnings } from '../status/stalled-schedule.ts';
import { residencyWarnings, tokenWarnings } from '../status/token-warnings.ts';
import { unknownVersionWarnings } from '../status/unknown-versions.ts';
import { versionGrowthWarnings } from '../status/version-growth.ts';
import { wrongHolderWarnings } from '../status/wrong-holders.ts';
import { anomalyWarnings } from './anomalies.ts';
import { dueCertificates } from './due-certificates.ts';
import { egressWarnings } from './pages-and-egress.ts';
import type { BrokerComponents } from './parts.ts';
import { renewalWarnings } from './renewal.ts';

/** Methods that use no private key and are counted instead of audited when they succeed. */
const READS: readonly KeyUseMethod[] = ['Verify', 'GetPublicKey', 'ListKeys', 'WatchKeys', 'GetReceipt'];

const SHOWN_RULES = 8;

export class StatusReport {
  readonly cluster: ClusterStatus | undefined;
  readonly #parts: BrokerComponents;
  readonly #repairs: Repairs | undefined;
  #gateways: readonly Pick<Gateway, 'processes'>[] = [];

  constructor(parts: BrokerComponents, cluster: ClusterStatus | undefined) {
    this.cluster = cluster;
    this.#parts = parts;
    this.#repairs = parts.state.repairs?.(() => parts.policy.read(parts.policy.current.hash));
  }

  setGateways(gateways: readonly Pick<Gateway, 'processes'>[]): void {
    this.#gateways = gateways;
  }

  gatewayProcesses(): ReturnType<Gateway['processes']> {
    return this.#gateways.flatMap((gateway) => gateway.processes());
  }

  /** Returns the warnings for operators, including settings that give less protection than they appear to. */
  warnings(): readonly string[] {
    const { config, tls, users, catalog, keys, policy, enforcement, approvals, pagesAndEgress } = this.#parts;
    const { audit } = this.#parts.signedLog;
    const tokens = this.#parts.tokens.all;
    const found: string[] = [];
    if (audit.failure !== undefined) found.push(`audit log: ${audit.failure.message}: key use is stopped`);
    found.push(...(this.cluster?.warnings() ?? []), ...this.#parts.sinks.warnings());
    const { blockedReason } = audit.retention;
    if (blockedReason !== undefined) found.push(`audit log: old entries are not archived: ${blockedReason}`);
    const { clusterPolicy, versionSkew: sameSoftware } = this.#parts;
    if (policy.refusal !== '')
      found.push(
        `the policy file was not applied: the ${clusterPolicy === undefined ? 'previous' : "cluster's"} policy is active (see policyRefusal)`,
      );
    found.push(...(clusterPolicy?.warnings() ?? []), ...(sameSoftware?.warnings() ?? []));
    found.push(...tls.warnings(), ...(this.#parts.control?.warnings() ?? []));
    found.push(...this.#parts.clientCertificates.warnings());
    found.push(...renewalWarnings(this.#parts));
    found.push(...this.#parts.configuration.warnings(), ...pagesAndEgress.egressReloader.refusals());
    if (config.profile === 'development') found.push('development instance: its CA and PINs are files');
    if (!users.isIsolated(this.#parts.tokens.users)) found.push(notIsolatedWarning(config));
    found.push(...metricsFileWarnings(this.#parts.configuration.current));
    found.push(...tokenWarnings({ tokens, catalog, keys }), ...this.#parts.tokens.workers.warnings());
    for (const settings of this.#parts.configuration.current.tokens) {
      const isReported = tokens.some(({ name, state }) => name === settings.name && state === 'sealed');
      if (!isReported) found.push(...sealedPinWarnings(settings));
    }
    found.push(...unknownVersionWarnings(this.#parts.unknownVersions, clusterPolicy !== undefined));
    found.push(...markWarnings(tokens, this.#parts.pool.marks));
    found.push(...residencyWarnings(catalog, keys), ...this.#parts.administration.warnings());
    found.push(...singleTokenWarnings(catalog, keys, (key) => policy.current.keyTerms(key)?.rotation.spread));
    found.push(...this.#parts.reconciling.warnings(), ...anomalyWarnings(this.#parts));
    const held = (custody: Custody): string =>
      tokens.flatMap((token) => (token.info?.custody === custody ? [token.name] : [])).join(', ');
    const [software, unknown] = [held('software'), held('unknown')];
    if (software !== '') found.push(`software token: ${software}`);
    if (unknown !== '') found.push(`cannot determine whether the keys are in hardware: ${unknown}`);
    found.push(...logKeyWarnings(config.audit.key, { catalog, keys }, this.#parts.firstLogKey.blockedReason));
    const statusListKey = config.listen.publication === undefined ? undefined : config.audit.key;
    found.push(...messageLimitWarnings({ catalog, keys }, statusListKey, policy.current.certificateProfiles));
    found.push(...enforcement.warnings(), ...this.#parts.state.warnings());
    const { history, configuration, dataId } = this.#parts;
    // Pinning a directory whose history is missing would lock out the right one.
    found.push(...(history.isAlerting ? history.warnings() : dataIdAdvice(configuration.current, dataId)));
    found.push(...versionGrowthWarnings(catalog.all(), keys, policy.current));
    found.push(...lowKeyPoolWarnings(lowKeyPools(this.#parts.keyUse.pools, policy.current), catalog));
    found.push(...wrongHolderWarnings(this.#parts.requests));
    const { stopped } = approvals;
    if (stopped !== undefined)
      found.push(
        `approvals are stopped: ${stopped}; investigate, then run ${lastmile`approvals accept-state --reason '…'`}`,
      );
    found.push(
      ...quorumWarnings(policy.current, (approver) => this.#parts.freezes.isApproverFrozen(approver)),
    );
    found.push(...stalledScheduleWarnings(this.#parts));
    found.push(...rotationWarnings(this.#parts.rotations), ...this.#parts.plans.warnings());
    found.push(...destructionWarnings(this.#parts));
    found.push(...this.#parts.retiring.schedule.warnings());
    found.push(...egressWarnings(pagesAndEgress.egress?.status()), ...this.#parts.publication.warnings());
    found.push(...this.#parts.issuers.warnings(), ...this.#parts.telemetryExporter.warnings());
    const several = perTokenKeysIn(catalog);
    for (const issue of policy.tolerated)
      found.push(`in the active policy, which an older version accepted: ${formatSourceIssue(issue)}`);
    for (const profile of policy.current.certificateProfiles) {
      const ofIssuer = [
        ...issuerWarnings(profile, enforcement.clock.now()),
        ...issuerKeyWarnings(profile, several),
      ];
      found.push(...ofIssuer.map((warning) => `${config.policy}: ${warning}`));
    }
    for (const { rule, until } of policy.current.observing) {
      const end = new Date(until).toISOString();
      found.push(
        enforcement.clock.now() < until
          ? `the rule ${rule} only observes, until ${end}: it refuses nothing`
          : `the rule ${rule} was to observe until ${end} and is now enforced: update the policy to match`,
      );
    }
    found.push(...this.#parts.witnesses.warnings());
    return found;
  }

  async #policyWarnings(): Promise<readonly string[]> {
    const { policy, config } = this.#parts;
    let idle: readonly string[];
    try {
      idle = await policy.ruleWarnings();
    } catch (error) {
      return [`policy: cannot check whether the keys that it names exist: ${messageOf(error)}`];
    }
    if (idle.length === 0) return [];
    const rest = idle.length - SHOWN_RULES;
    const shown = `${idle.slice(0, SHOWN_RULES).join('; ')}${rest <= 0 ? '' : ` and ${rest} more`}`;
    return [`policy: ${shown}; ${lastmile`policy check --online ${config.policy}`} says where`];
  }

  /** Returns GetStatusResponse of admin.proto, except for the fields that the API layer adds. */
  async status() {
    const { policy, pagesAndEgress, refusedHandshakes, requests, manifest } = this.#parts;
    const { audit } = this.#parts.signedLog;
    const tokens = this.#parts.tokens.all;
    // Do the asynchronous work first, so that the remaining fields form a consistent snapshot.
    const ofPolicy = [...(await policy.recoveryWarnings()), ...(await this.#policyWarnings())];
    const ofFiles = [
      ...(await this.#parts.files.warnings()),
      ...(await readOnlyPathWarnings(this.#parts.configuration.current)),
    ];
    const ofRepairs = (await this.#repairs?.warnings()) ?? [];
    const ofBudgets = await lowBudgetWarnings(this.#parts.budgets);
    const { config } = this.#parts;
    const ofDisks = await diskWarnings({ log: config.audit.directory, state: config.state });
    const { treeSize, checkpointSize } = audit.status;
    const notServing = this.#parts.notServing();
    return exactly<ResponseOf<'Admin', 'GetStatus'>>()({
      state: notServing.length === 0 ? 'serving' : 'not-serving',
      notServing,
      warnings: [...ofDisks, ...this.warnings(), ...ofRepairs, ...ofFiles, ...ofPolicy, ...ofBudgets],
      ...this.cluster?.status(),
      version: VERSION,
      node: {
        version: process.versions.node,
        fips: getFips() === 1,
        needsRestart: Boolean(this.#parts.control?.restartReason?.()),
      },
      origin: audit.origin,
      policyHash: policy.current.hash,
      policyLoadedAt: policy.loadedAt,
      policyRefusal: policy.refusal,
      logSize: audit.size,
      headsSize: audit.heads.status.newest?.leaf ?? 0,
      checkpointSize: Math.min(checkpointSize, treeSize),
      ...this.#parts.witnesses.status(),
      auditFailure: audit.failure?.message ?? '',
      sinks: this.#parts.sinks.status(),
      processes: [
        processStatus('broker', process.pid, process.getuid?.() ?? 0, 'running', 0),
        ...this.gatewayProcesses().map(({ name, pid, uid, isListening, restarts }) =>
          processStatus(name, pid, uid, isListening ? 'listening' : 'starting', restarts),
        ),
        ...tokens.map((token) =>
          processStatus(
            `token worker ${token.name}`,
            token.worker?.pid,
            token.worker?.uid ?? 0,
            token.state,
            token.restarts ?? 0,
          ),
        ),
        ...optionalProcess('courier', pagesAndEgress.egress?.status()),
        ...optionalProcess('verifier', this.#parts.issuers.verifier.status),
        ...Object.entries(this.#parts.issuers.hardware.verifiers).flatMap(([name, { status }]) =>
          optionalProcess(`${name}-verifier`, status),
        ),
        ...optionalProcess('statement-verifier', this.#parts.issuers.statements.verifier.status),
        ...this.#parts.tls
          .processes()
          .map(({ name, child }) => processStatus(name, child.pid, child.uid, child.state, child.restarts)),
      ],
      refusedHandshakes: Object.fromEntries(
        REFUSALS.filter((reason) => refusedHandshakes.sinceStart.has(reason)).map((reason) => [
          reason,
          refusedHandshakes.sinceStart.get(reason),
        ]),
      ),
      reads: Object.fromEntries(
        READS.map((name) => [name, requests.get(`KeyUse.${name}`, 'OK')] as const).filter(
          ([, count]) => count > 0,
        ),
      ),
      trustDomains: this.#parts.tls.trustDomains(),
      certificates: { due: dueCertificates(this.#parts) },
      softwareGeneration: manifest.current,
      publication: this.#parts.publication.status(),
    });
  }
}

function processStatus(role: string, pid: number | undefined, uid: number, state: string, restarts: number) {
  return { role, pid: pid ?? 0, uid, state, restarts, residentBytes: residentBytes(pid) };
}

function optionalProcess(role: string, status: BrokerComponents['issuers']['verifier']['status']) {
  if (status === undefined) return [];
  const { pid, uid, restarts, isReady } = status;
  return [processStatus(role, pid, uid, isReady ? 'ready' : 'starting', restarts)];
}

function residentBytes(pid: number | undefined): number {
  if (pid === undefined) return 0;
  try {
    return Number(/^VmRSS:\s+(\d+) kB/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0) * 1024;
  } catch (error) {
    // The process has just exited, or this system has no /proc.
    if (
      (error as NodeJS.ErrnoException).code === 'ENOENT' ||
      (error as NodeJS.ErrnoException).code === 'ESRCH'
    )
      return 0;
    throw error;
  }
}
