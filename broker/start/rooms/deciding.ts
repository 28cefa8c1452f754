/** Opens the policy in force, with what it has to know of the other rooms. */

import { join } from 'node:path';
import type { ApprovalService } from '../../approvals/approval-service.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import type { LastmileConfig } from '../../config/config.ts';
import type { TlsInForce } from '../../in-force/tls-in-force.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import { severalKeysIn } from '../../keys/public-keys.ts';
import { PolicyHistory } from '../../policy-in-force/history.ts';
import { type CompiledPolicy, PolicyHolder } from '../../policy-in-force/policy-in-force.ts';
import type { StateStore } from '../../state/database.ts';
import { PolicyRows } from '../../state/policy-rows.ts';
import { asPort } from '../../state/port.ts';
import type { Log } from '../../telemetry/log.ts';
import { evidenceSources } from '../config/evidence-sources.ts';

interface PolicyParts {
  readonly config: LastmileConfig;
  readonly store: StateStore;
  readonly audit: Sequencer;
  readonly catalog: KeyCatalog;
  readonly tls: TlsInForce;
  /** By the new broker of an upgrade, ahead of time. */
  readonly compiled: CompiledPolicy | undefined;
  /** Undefined until they are open. */
  readonly approvals: () => ApprovalService | undefined;
  readonly log: Log;
}

export async function openPolicy(parts: PolicyParts): Promise<PolicyHolder> {
  const { config, store, audit, catalog, tls, compiled, approvals, log } = parts;
  return PolicyHolder.open({
    file: config.policy,
    compiled,
    isShared: config.cluster !== undefined,
    history: await PolicyHistory.open(join(config.state, 'policies')),
    administrators: config.administrators,
    trustDomain: config.trustDomain,
    audit,
    store: asPort(new PolicyRows(store)),
    evidenceSources: evidenceSources(config),
    severalKeys: () => severalKeysIn(catalog),
    names: () => ({
      trustDomains: tls.bundles.map(({ trustDomain }) => trustDomain),
      knownKeys: catalog.names(),
      knownWorkloads: audit.heads.workloads(),
    }),
    approvals,
    log,
  });
}
