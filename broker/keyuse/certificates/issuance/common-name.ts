/**
 * Holds a common name that a TLS client could take for a host to the profile's limits on names.
 * OpenSSL, curl, Node, Python and Java match the CN, even a single label, if the certificate has no DNS name.
 */

import { isIP } from 'node:net';
import { domainToASCII } from 'node:url';
import { isForServers, limitsSingleLabels } from '../../../../policy/rule/certificate-purposes.ts';
import { invalid } from '../../typed/invalid.ts';
import type { CertificateProfile } from './certificate-profile.ts';
import type { RequestedNames } from './csr.ts';

/** Java converts the CN with IDNA before it compares, so any character outside ASCII can be part of a host. */
const HOST = /^[\w*.\P{ASCII}-]+$/u;
const SEVERAL_LABELS = /[^.。][.。][^.。]/;

/** The profile has already allowed `names`, so a host must be among them. @throws Failure REQUEST_INVALID */
export function checkCommonName(profile: CertificateProfile, common: string, names: RequestedNames): void {
  if (!isForServers(profile.extKeyUsage) || !couldNameHost(profile, common, names)) return;
  if (names.ip.includes(common) || names.dns.includes(asDnsName(common))) return;
  throw invalid(
    `CN of the subject is a host that is not among the names: request a DNS name or IP address that the profile ${profile.id} allows and use it as the CN, or use a profile whose \`extKeyUsage\` is not for servers`,
  );
}

function couldNameHost(profile: CertificateProfile, common: string, names: RequestedNames): boolean {
  if (isIP(common) !== 0) return true;
  const text = common.normalize('NFKC');
  if (!HOST.test(text)) return false;
  // Old clients match the CN even beside a DNS name.
  if (SEVERAL_LABELS.test(text) || /^localhost\.?$/i.test(text)) return true;
  return names.dns.length === 0 && limitsSingleLabels(profile);
}

function asDnsName(common: string): string {
  return /\P{ASCII}/u.test(common) ? domainToASCII(common) : common.toLowerCase();
}
