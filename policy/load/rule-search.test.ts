// @module-tag heavy

import { expect, it } from 'vitest';
import { quorumOf } from '../../test/fakes/policy/combined-rules.ts';
import { policyBytes, rules } from '../../test/fakes/policy/rule-lines.ts';
import { loadPolicy } from './load.ts';

const publicKey = JSON.stringify({
  kty: 'OKP',
  crv: 'Ed25519',
  x: Buffer.alloc(32, 'p').toString('base64url'),
});
const PEOPLE = `approvers: [${JSON.stringify({ id: 'p', keys: [{ method: 'jws', publicKey }] })}]\ngroups: {g: [p]}\n`;
const rule = (id, name, terms = '') =>
  `{id: ${id}, workloads: ["spiffe://example.org/${name}"], keys: ["${name}"], operations: [sign], ${terms}}`;
const many = (line) => Array.from({ length: 500 }, (_, i) => line(i));
const warnings = (...lines) =>
  loadPolicy(policyBytes(rules(...lines) + PEOPLE), { file: 'p' })
    .warnings.map(({ message }) => message)
    .join('\n');

it.each(['n499/a', 'n499/*'])('finds a quorum bypass by %s in a large policy', (name) => {
  const text = warnings(...many((i) => rule(`r${i}`, `n${i}/a`, quorumOf(1))), rule('around', name));
  expect(text).toContain('`around` bypasses the quorum of the rule `r499`');
  expect(text).not.toContain('incomplete');
});

it.each(['n499/a', 'n499/a/**', 'n499/**', '*/a', 'n499/*'])(
  'finds a bypass by %s of a quorum rule with a wildcard',
  (name) => {
    const text = warnings(...many((i) => rule(`r${i}`, `n${i}/*`, quorumOf(1))), rule('around', name));
    expect(text).toMatch(/`around` bypasses the quorum of the rule `r(0|499)`/);
    expect(text).not.toContain('incomplete');
  },
);

it('says that a check is incomplete if it reaches its bound', () => {
  expect(warnings(...many((i) => rule(`r${i}`, `*/n${i}`)))).toContain('is incomplete');
});
