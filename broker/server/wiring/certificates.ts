/** Plugs in the record of issued certificates, and their CRLs. */

import { systemClock } from '../../audit/write/clock.ts';
import type { CertificateStatus } from '../../keyuse/certificates/certificate-status.ts';
import { Certificates, loadCrlCode } from '../../keyuse/certificates/certificates.ts';
import type { BrokerClock } from '../../keyuse/enforcement/clock.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { CertificateRows } from '../../state/tables/certificate-rows.ts';
import { CrlRows } from '../../state/tables/crl-rows.ts';
import { RestoreRows } from '../../state/tables/restore-rows.ts';
import { UnsentCertificateRows } from '../../state/tables/unsent-certificate-rows.ts';
import { type Feature, prefixed } from './feature.ts';
import type { BrokerComponents } from './parts.ts';

interface Needs
  extends Pick<
    BrokerComponents,
    'catalog' | 'cluster' | 'freezes' | 'policy' | 'keyUse' | 'signedLog' | 'log'
  > {
  readonly store: StateStore;
  readonly certificateStatus: CertificateStatus;
  readonly clock: BrokerClock;
}

/**
 * Certificates can be listed and revoked after their profile is gone. The policy turns issuance on, so `loadPolicyCode`
 * loads that code. Only a broker that publishes signs CRLs.
 */
export const CERTIFICATES: Feature<Needs, Pick<BrokerComponents, 'certificates'>, 'problems'> = {
  async load({ listen }) {
    if (listen.publication !== undefined) await loadCrlCode();
  },
  open: (needs) => ({ certificates: openCertificates(needs) }),
  alarms: ({ certificates }) => prefixed('certificates', certificates.alarms()),
  metrics: ({ certificates }) => ({
    problems: () => ({ publication: certificates.alarms().length }),
  }),
  close: ({ certificates }) => certificates.close(),
};

function openCertificates(needs: Needs): Certificates {
  const { store, catalog, policy, keyUse, signedLog, clock, log } = needs;
  const numberFloor = new RestoreRows(store).last()?.numberFloor ?? 0;
  const certificates = new Certificates({
    store: portOf(CertificateRows, store),
    status: needs.certificateStatus,
    crlStore: portOf(CrlRows, store),
    unsent: new UnsentCertificateRows(store),
    cluster: needs.cluster,
    catalog,
    freezes: needs.freezes,
    profiles: () => policy.current.certificateProfiles,
    signing: keyUse.ownSigning,
    audit: signedLog.audit,
    numberFloor,
    clock,
    after: (milliseconds, run) => systemClock.after(milliseconds, run),
    log,
  });
  policy.follow(() => void certificates.refresh(true));
  return certificates;
}
