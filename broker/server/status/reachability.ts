/** Finds the reasons why no workload can connect to a running broker. */

import type { X509Certificate } from 'node:crypto';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Step } from '../../base/remedy.ts';
import { alarm } from '../../common/alarms/alarm.ts';
import { isValidAt } from '../../identity/x509/lifetime.ts';
import { pathOfLeaf } from '../../identity/x509/server-certificate.ts';
import { REPLACE_FILE } from '../reload/trust-alarms.ts';
import type { Outage } from './serving.ts';

const CHECK_CLOCK: Step = { page: 'docs/runbooks/wrong-clock.md', when: "the system's time is wrong" };

interface Sources {
  readonly tls: {
    /** The certificates that the broker presents, leaf first. */
    readonly chain: readonly X509Certificate[];
    readonly bundles: readonly { readonly roots: readonly X509Certificate[] }[];
  };
  /** True if a workload needs no trust root, because it can attest after it connects. */
  readonly allowsSelfSigned: boolean;
  /** Empty until the listeners have started. */
  readonly gateways: readonly { readonly name: string; readonly isListening: boolean }[];
}

/** `now` must be the system's time, which TLS uses, and not the broker's. */
export function unreachableReasons(
  { tls, allowsSelfSigned, gateways }: Sources,
  now: number,
): readonly Outage[] {
  const found: Outage[] = [];
  const roots = tls.bundles.flatMap((bundle) => bundle.roots).filter((root) => isValidAt(root, now));
  const invalid = firstInvalidOnPath(tls.chain, roots, now);
  if (invalid !== undefined) {
    const which = invalid === tls.chain[0] ? 'it' : 'a CA certificate in its chain';
    const period = `from ${invalid.validFrom} to ${invalid.validTo}`;
    const summary = `the broker's certificate is not valid: ${which} lasts ${period}`;
    const renew = { command: lastmileLine`ca renew`, when: 'the bootstrap CA issued it' };
    const remedy = [CHECK_CLOCK, renew, { page: REPLACE_FILE, note: 'replace the certificate' }] as const;
    found.push({
      reason: `${summary}; check the system's time, or replace the certificate`,
      alarm: alarm('broker-certificate-invalid', { summary, remedy }),
    });
  }
  if (roots.length === 0 && !allowsSelfSigned) {
    const summary = 'no trust root is valid';
    const note = 'add a current root to the trust bundle';
    const remedy = [CHECK_CLOCK, { page: REPLACE_FILE, note }] as const;
    found.push({
      reason: `${summary}: check the system's time, or ${note}`,
      alarm: alarm('no-valid-trust-root', { summary, remedy }),
    });
  }
  const forWorkloads = gateways.filter(({ name }) => name.startsWith('gateway-'));
  if (forWorkloads.length > 0 && !forWorkloads.some(({ isListening }) => isListening)) {
    const summary = 'no workload gateway is running: the broker is restarting them';
    const remedy = [
      { page: 'docs/runbooks/alerts.md#a-gateway-keeps-restarting', note: 'remove the cause of their exits' },
    ] as const;
    found.push({ reason: summary, alarm: alarm('gateways-down', { summary, remedy }) });
  }
  return found;
}

/** Ignores certificates that a client does not need, such as an expired cross-certificate or copy of a root. */
function firstInvalidOnPath(
  chain: readonly X509Certificate[],
  validRoots: readonly X509Certificate[],
  now: number,
): X509Certificate | undefined {
  for (const certificate of pathOfLeaf(chain, now)) {
    if (!isValidAt(certificate, now)) return certificate;
    if (validRoots.some((root) => certificate.checkIssued(root))) return undefined;
  }
  return undefined;
}
