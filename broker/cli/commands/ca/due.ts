/** Selects the certificates of this host that are due for renewal. It needs no CA. */

import { X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { LastmileError } from '../../../client/transport/errors.ts';
import { pemCertificates } from '../../../common/text/pem.ts';
import { readPemFileSync } from '../../../common/text/read-file.ts';
import { type Lifetime, validityStage } from '../../../identity/x509/lifetime.ts';
import type { LastmileConfig } from '../../../server/config/config.ts';
import { type ConnectionFlags, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { hasIdentity } from './authority/ca-connection.ts';
import { readEligibility, refusalOf } from './authority/eligibility.ts';
import { spiffeIdIn } from './authority/identity-files.ts';
import { isBootstrapRoot, isIssuedBy } from './authority/own-ca.ts';
import { isSelfRenewing } from './authority/self-renewing.ts';
import { type Holder, missingDnsName } from './holders.ts';

export function lifetimeOf({ old }: Holder): Lifetime {
  return { notBefore: old.validFromDate.getTime(), notAfter: old.validToDate.getTime() };
}

/** True in the last third of the lifetime, and if the broker cannot use its certificate as it is. */
export function isDue(config: LastmileConfig, holder: Holder): boolean {
  // Its host has moved on from this copy.
  if (!holder.isBroker && isSelfRenewing(config, spiffeIdIn(holder.old))) return false;
  if (missingDnsName(config, holder) !== undefined) return true;
  if (holder.isBroker && holder.keyFile !== undefined && !existsSync(holder.keyFile)) return true;
  return validityStage(lifetimeOf(holder), Date.now()) !== 'good';
}

export function bootstrapRoots({ trustBundle }: LastmileConfig): X509Certificate[] {
  const { blocks } = pemCertificates(trustBundle === undefined ? [] : [readPemFileSync(trustBundle)]);
  return blocks.map((block) => new X509Certificate(block)).filter(isBootstrapRoot);
}

/** True if the broker's trust bundle is on this host, and none of its bootstrap roots issued the certificate. */
export function hasOtherIssuer(config: LastmileConfig, { old }: Holder): boolean {
  if (config.trustBundle === undefined) return false;
  return !bootstrapRoots(config).some((root) => isIssuedBy(old, root.toString()));
}

/** Drops the holders that are frozen or have no access, which stay due for ever. Keeps all if the broker cannot say. */
export async function withAccess(
  context: CliContext,
  flags: ConnectionFlags,
  config: LastmileConfig,
  holders: readonly Holder[],
): Promise<readonly Holder[]> {
  if (holders.length === 0 || !hasIdentity(context, flags)) return holders;
  try {
    const eligibility = await withControlClient(context, flags, (client) => readEligibility(client, config));
    return holders.filter((holder) => refusalOf(eligibility, holder) === undefined);
  } catch (error) {
    if (error instanceof LastmileError) return holders;
    throw error;
  }
}
