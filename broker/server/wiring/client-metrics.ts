/** Supplies the metrics about certificates that expire. */

import type { MetricSources } from '../../common/telemetry/metric-table.ts';
import { issuerValidityPeriods } from '../policy/issuer-validity.ts';
import type { BrokerComponents } from './parts.ts';

export function clientMetrics(parts: BrokerComponents) {
  return {
    certificates: () => firstToExpire(parts),
  } satisfies Partial<MetricSources>;
}

/** Returns the first certificate to expire from each source that `status` monitors. */
function firstToExpire({
  clientCertificates,
  renewal,
  tls,
  policy,
  enforcement,
}: BrokerComponents): ReturnType<MetricSources['certificates']> {
  const all = [
    ...clientCertificates
      .due()
      .slice(0, 1)
      .map((one) => ({ ...one, source: 'clients' })),
    ...renewal.monitor
      .failing()
      .slice(0, 1)
      .map(({ renewedAt, notAfter }) => ({ source: 'renewals', notBefore: renewedAt, notAfter })),
    ...tls.expiries().map(({ key, notBefore, notAfter }) => ({ source: key, notBefore, notAfter })),
    ...policy.current.certificateProfiles.flatMap((profile) =>
      issuerValidityPeriods(profile, enforcement.clock.now()).map((term) => ({
        source: `certificateProfiles[${profile.id}].issuer`,
        ...term,
      })),
    ),
  ];
  // The map keeps the last item per source, which is the earliest expiry.
  return new Map(all.sort((a, b) => b.notAfter - a.notAfter).map((one) => [one.source, one])).values();
}
