/** Writes the tour's policy, which has one rule for each step. */

import { APPROVERS, BURST_LIMIT, HOUR_MS, HOURS_UNTIL_OPEN, ISSUER, KEYS, WORKLOAD } from './cast.ts';

const WINDOW_HOURS = 8;

/** @param approverKeys each approver's public JWK, by name */
export function tourPolicy(approverKeys: ReadonlyMap<string, object>, now: number): string {
  const hour = (offset: number): string =>
    `${new Date(now + (HOURS_UNTIL_OPEN + offset) * HOUR_MS).toISOString().slice(11, 13)}:00`;
  // A window that ends at midnight must say 24:00.
  const closesAt = hour(WINDOW_HOURS / 2).replace('00:00', '24:00');
  const groups = APPROVERS.map(({ name, team }) => `  ${team}: [${name}]\n`);
  const approvers = APPROVERS.map(
    ({ name, spiffeId }) => `  - id: ${name}
    spiffeId: ${spiffeId}
    keys: [{ method: jws, publicKey: '${JSON.stringify(approverKeys.get(name))}' }]
`,
  );
  const seats = APPROVERS.map(({ team }) => `{ approvals: 1, of: ${team} }`);
  return `# The policy of the demo's temporary instance.
version: 1

# The clock of a laptop or virtual machine often jumps. Approvals stop if the uncertainty exceeds this.
clock: { maxDoubt: 5m }

groups:
${groups.join('')}
approvers:
${approvers.join('')}
rules:
${rule('attested-job', KEYS.attested, `${ISSUER.spiffeIdPrefix}${ISSUER.trustedJob}`)}
    evidence: { issuer: [${ISSUER.name}] }

${rule('two-teams', KEYS.approved)}
    quorum: { all: [${seats.join(', ')}], within: 1h }

  # The demo chooses hours that are closed while it runs.
${rule('office-hours', KEYS.scheduled)}
    windows: [{ from: "${hour(-WINDOW_HOURS / 2)}", to: "${closesAt}", zone: UTC }]

${rule('hourly-limit', KEYS.limited)}
    limits: [{ max: ${BURST_LIMIT}, per: 1h, by: workload }]

${rule('packages', KEYS.rotated)}
`;
}

function rule(id: string, key: string, workload: string = WORKLOAD.spiffeId): string {
  return `  - id: ${id}
    workloads: [${workload}]
    keys: [${key}]
    operations: [sign]`;
}
