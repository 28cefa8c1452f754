/**
 * Loads each optional part of the core when lastmile.yaml turns it on, so that a broker without that part never
 * loads it, and no request waits for it. If loading fails, so does the start, upgrade or reload.
 */

import { loadEvidenceCode } from '../../api/control/audit/broker-attestation-service.ts';
import { loadWebAuthn } from '../../approvals/signatures/passkey.ts';
import { optionalCode } from '../../common/optional-code.ts';
import { loadMetricsSdk } from '../../common/telemetry/metrics.ts';
import { loadOtlpEncoder } from '../../common/telemetry/otlp-metrics.ts';
import type { LastmileConfig } from '../config/config.ts';

export const loadClusterCode = optionalCode(
  'a cluster',
  async () => (await import('./cluster-code.ts')).CLUSTER_CODE,
);

export const loadPagesCode = optionalCode('the approval pages', () => import('./approver-pages.ts'));

export const loadDevelopmentCode = optionalCode('the development profile', async () => {
  const [{ renewAtStartup }, { syncClientProfiles }] = await Promise.all([
    import('../dev/renew.ts'),
    import('../dev/client-files.ts'),
  ]);
  return { renewAtStartup, syncClientProfiles };
});

/** @throws OptionalCodeError */
export async function loadCoreOptions({ broker, cluster, listen, telemetry }: LastmileConfig): Promise<void> {
  const sendsMetrics = telemetry.otlp?.sendsMetrics === true;
  const hasMetrics = listen.metrics !== undefined || telemetry.metricsFile !== undefined || sendsMetrics;
  if (cluster !== undefined) await loadClusterCode();
  if (listen.pages !== undefined) await Promise.all([loadPagesCode(), loadWebAuthn()]);
  if (broker.evidence !== undefined) await loadEvidenceCode();
  if (hasMetrics) await loadMetricsSdk();
  if (sendsMetrics) await loadOtlpEncoder();
}
