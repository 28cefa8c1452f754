/** Generates rules in the shapes that `lastmile workload add` writes. */

const OPERATIONS = [['encrypt', 'decrypt'], ['sign', 'verify'], ['sign-jwt']];

/** Three rules have two workloads. Every tenth rule uses a shared key, and every fifth is for a CI job. */
export function onboardedRules(count: number) {
  return Array.from({ length: count }, (_, i) => ({
    id: `workload.s${i}`,
    workloads: [`spiffe://example.org/workload/s${Math.floor((i * 2) / 3)}`],
    keys: [i % 10 === 0 ? `shared/key${i % 3}` : `s${i}/key`],
    operations: [...OPERATIONS[i % 3]!],
    ...(i % 5 === 1 && {
      evidence: { issuer: ['github'], bearer: false },
      proof: 'required',
      when: 'claims.github.ref == "refs/heads/main"',
    }),
  }));
}

export const DENY_ALL = {
  id: 'stop',
  effect: 'deny',
  workloads: ['spiffe://example.org/**'],
  keys: ['**'],
  operations: OPERATIONS.flat(),
};
