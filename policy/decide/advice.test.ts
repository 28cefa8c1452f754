import { expect, it } from 'vitest';
import { parseSimulatedFacts } from '../condition/simulated-facts.ts';
import { checkPolicy } from '../load/check.ts';
import { compilePolicy } from './compile.ts';

const W = 'spiffe://example.org/ci';
const NOW = Date.UTC(2026, 5, 1);
const SSH = 'sign-ssh-certificate';
const TICKET = 'context: { require: [ticket] }';
const QUORUM = 'quorum: { approvals: 1, of: leads, within: 1h }';
const EMERGENCY = 'quorum: { approvals: 1, of: leads, within: 1h, emergency: true }';
const KEY = 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINdamAGCsQq31Uv+08lkBzoO4XLz2qYjJa8CGmj3B1Ea';
const ssh = (principal, more = '') => `ssh: { principals: ["${principal}"], maxLifetime: 1h, ${more} }`;
const text = (operation, ...rules) =>
  Buffer.from(`version: 1
groups: { leads: [lead] }
approvers: [{ id: lead, spiffeId: spiffe://example.org/lead, keys: [{ method: sshsig, publicKey: ${KEY} }] }]
rules:${rules.map((terms, i) => `\n  - { id: r${i}, workloads: [${W}], keys: [ca], operations: [${operation}], ${terms} }`).join('')}`);

function advice(terms, isEmergency = false) {
  const { facts } = parseSimulatedFacts('ssh', { principals: ['deploy'], lifetime: 60 }, NOW);
  const decision = compilePolicy(text(SSH, terms), { hash: '' }).decide({
    spiffeId: W,
    key: 'ca',
    operation: SSH,
    algorithm: 'ES256',
    decisionInputs: {
      isEmergency,
      now: NOW,
      clockDoubtMs: 0,
      bytes: 1,
      content: 'typed',
      version: 0,
      evidence: ['x509-svid'],
      peerAddress: '',
      typed: { type: 'ssh', facts },
    },
  });
  expect(decision.effect).toBe('deny');
  return decision.missing;
}

function complaints(operation, ...rules) {
  const { issues, warnings } = checkPolicy(text(operation, ...rules), { now: NOW });
  return [...issues, ...warnings].map(({ message }) => message).join('\n');
}

it.each([
  `${ssh('root')}, ${TICKET}`,
  `${ssh('root')}, proof: required`,
  `${ssh('deploy')}, ${TICKET}, not-after: "2026-01-01T00:00:00Z"`,
  `${ssh('deploy')}, ${TICKET}, when: 'claims.github.ref == "main"'`,
  `${ssh('deploy')}, evidence: { has: [tpm] }, when: 'request.bytes > 5'`,
])(
  'a denial does not mention missing context, evidence or request signing if the rule would still deny: %s',
  (terms) => {
    expect(advice(terms)).toBeUndefined();
  },
);

it.each([
  [TICKET, 'context `ticket` is missing'],
  [`evidence: { has: [oidc] }, when: 'claims.github.ref == "main"'`, 'evidence oidc is missing'],
])('a denial names the missing context or evidence that could satisfy the rule: %s', (terms, gap) => {
  expect(advice(`${ssh('deploy')}, ${terms}`)).toEqual([`rule r0: ${gap}`]);
});

it.each([
  [false, SSH, ssh('deploy'), ssh('root')],
  [false, SSH, ssh('ci-*'), ssh('admin-*')],
  [false, SSH, ssh('*', 'types: [host]'), ssh('root')],
  [false, SSH, ssh('root', 'criticalOptions: [force-command=backup]'), ssh('root')],
  [false, 'sign-jwt', 'jwt: { audiences: [a] }', 'jwt: { audiences: [b] }'],
  [false, 'sign-dsse', 'dsse: { subjects: ["*.deb"] }', 'dsse: { subjects: ["*.rpm"] }'],
  [false, 'sign', 'not-after: "2026-07-01T00:00:00Z"', 'not-before: "2026-07-01T00:00:00Z"'],
  [true, SSH, ssh('r*'), ssh('root')],
  [true, SSH, ssh('ci-*'), ssh('*-admin')],
  [
    true,
    SSH,
    ssh('a', 'criticalOptions: ["force-command=*"]'),
    ssh('a', 'criticalOptions: [force-command=x]'),
  ],
  [true, 'sign-jwt', 'jwt: { issuers: [a] }', 'jwt: { audiences: [b] }'],
  [true, 'sign-jwt, sign-dsse', 'jwt: { audiences: [a] }', 'jwt: { audiences: [b] }'],
])(
  "refuses a rule that bypasses another's approval only if they overlap (refuses: %s; operation: %s; rule: %s; approval rule: %s)",
  (isBypass, operation, free, guarded) => {
    const expected = isBypass ? /without its quorum/ : /^$/;
    expect(complaints(operation, free, `${guarded}, ${QUORUM}`)).toMatch(expected);
  },
);

it('a denial names the ticket of an emergency rule only to a caller that asks for emergency access', () => {
  const terms = `${ssh('deploy')}, ${TICKET}, ${EMERGENCY}`;
  expect(advice(terms)).toBeUndefined();
  expect(advice(terms, true)).toEqual(['rule r0: context `ticket` is missing']);
});

it('`policy check` does not call an ordinary rule the bypass of an emergency rule', () => {
  const inHours = 'windows: [{ zone: UTC, from: "08:00", to: "18:00" }]';
  expect(complaints('sign', inHours, `${TICKET}, ${EMERGENCY}`)).toBe('');
  expect(complaints('sign', inHours, `${TICKET}, ${QUORUM}`)).toContain('may allow requests');
});
