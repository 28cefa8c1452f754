/** Finds the rules under which a copy of a workload's certificate and key works from any address. They are only listed. */

import type { LoadedRule } from '../../../../policy/load/load-rule.ts';
import { SVID_STRENGTH } from '../../../../policy/names/identity-facts.ts';
import { NetworkSet } from '../../../../policy/names/network.ts';
import { isAsStrong } from '../../../../policy/rule/identity-terms.ts';

export const FROM_ANYWHERE = 'certificate-from-anywhere';

/** All of IPv4, and the global unicast addresses of IPv6. */
const INTERNETS = [new NetworkSet(['0.0.0.0/0']), new NetworkSet(['2000::/3'])];

/** Returns a caveat, which passes, for an allow rule that accepts a certificate from anywhere. */
export function certificateFromAnywhere(rule: LoadedRule, { now }: { readonly now: number }) {
  const why = whyAnywhere(rule, now);
  return why !== undefined && { caveat: `a copied certificate file works from any address: ${why}` };
}

export function listedFromAnywhere<
  Row extends { readonly check: string; readonly result: string; readonly detail: string },
>(rows: readonly Row[]): Row[] {
  return rows.filter(
    ({ check, result, detail }) => check === FROM_ANYWHERE && result === 'pass' && detail !== '',
  );
}

function whyAnywhere(rule: LoadedRule, now: number): string | undefined {
  const { networks, observeUntil = 0, when = '' } = rule.dynamic ?? {};
  if (observeUntil > now) return 'the rule is a dry run';
  if (!acceptsCertificate(rule)) return undefined;
  if (networks === undefined) {
    return when.includes('peerAddress')
      ? 'set `networks`, unless `when` restricts the address'
      : 'set `networks`';
  }
  const allowed = new NetworkSet(networks);
  return INTERNETS.some((all) => allowed.covers(all)) ? 'narrow `networks`' : undefined;
}

/** True if an X.509-SVID alone meets the rule's `evidence`. A copy of its key also gives a `proof`. */
function acceptsCertificate({ workloads, dynamic }: LoadedRule): boolean {
  if (dynamic?.evidence.some((kind) => kind !== 'x509-svid')) return false;
  const { issuers, strength } = dynamic?.identity?.evidence ?? {};
  if (!isAsStrong(SVID_STRENGTH, strength)) return false;
  // The issuer of an SVID is its trust domain.
  return issuers === undefined || workloads.some(({ segments: [domain = ''] }) => issuers.includes(domain));
}
