/** Writes the policy rule that `lastmile attest --explain` suggests for hardware evidence. */

import type { Identity } from '../../client/client.ts';

/** These change when an enclave restarts or Intel publishes new collateral, so a rule that pins them soon fails. */
const VOLATILE_CLAIMS: readonly string[] = ['module_id', 'tcb_status'];

const quoted = (value: string): string => JSON.stringify(value);
/** Formats a CEL member access. */
export const member = (name: string): string =>
  /^[a-z_]\w*$/.test(name) && !RESERVED.test(name) ? `.${name}` : `[${quoted(name)}]`;
const RESERVED = /^(in|true|false|null)$/;

/** Returns an item of `rules` that pins the caller's measurements, or undefined if it has no hardware evidence. */
export function suggestedRule({ spiffeId, evidence, onBehalfOf }: Identity): string | undefined {
  const hardware = evidence.filter(({ strength }) => strength === 'hardware-signed');
  if (hardware[0] === undefined) return undefined;
  const conditions = hardware.flatMap(({ issuer, claims }) =>
    Object.entries(claims)
      .filter(([name]) => !VOLATILE_CLAIMS.includes(name))
      .sort(([a], [b]) => a.localeCompare(b, 'en', { numeric: true }))
      .map(([name, value]) => `claims${member(issuer)}${member(name)} == ${quoted(value)}`),
  );
  return [
    `  - id: attested-${hardware[0].sub.replace(/[^a-z0-9]/g, '').slice(-12)}`,
    `    workloads: [${quoted(spiffeId)}]`,
    ...(onBehalfOf ? [`    subjects: [${quoted(onBehalfOf.subject)}]`] : []),
    '    keys: ["your/key"]',
    '    operations: [sign]',
    `    evidence: { has: [${[...new Set(hardware.map(({ kind }) => kind))].join(', ')}], max_age: 10m }`,
    '    when: >-',
    `      ${conditions.join(' &&\n      ')}\n`,
  ].join('\n');
}
