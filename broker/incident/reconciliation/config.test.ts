import { expect, it } from 'vitest';
import { parseConfig } from '../../server/config/config.ts';

const configOf = (counts: string, more = '') =>
  parseConfig(
    Buffer.from(`version: 1
profile: development
trust_domain: example.org
trust_bundle: ca.pem
broker: { certificate: broker.pem, key: broker.key }
administrators: ["spiffe://example.org/operator/alice"]
policy: policy.yaml
state: state
audit: { directory: log, origin: example.org/lastmile }
tokens:
  - { name: a, module: /a.so, label: a, pin: { file: a } }
  - { name: b, module: /b.so, label: b, pin: { file: b }, profile: luna }
${more}
reconciliation: { tokens: [${counts}] }
`),
    { file: '/etc/lastmile.yaml' },
  );
const parse = (counts: string) => configOf(counts).reconciliation.tokens;

it("reconciliation settings can read HSM usage from a log file, a PKCS#11 counter attribute or the HSM profile's default counter", () => {
  expect(parse('{ name: a, log: hsm.log, delay: 2s }, { name: b }')).toEqual([
    { name: 'a', log: '/etc/hsm.log', delayMs: 2000 },
    { name: 'b', counter: 0x8000_0101, delayMs: 0 },
  ]);
  expect(parse('{ name: b, counter: 0x80000002 }')).toMatchObject([{ counter: 0x8000_0002 }]);
});

it.each([
  ['{ name: c, log: x }', 'is not one of `tokens`'],
  ['{ name: b }, { name: b }', 'is listed twice'],
  ['{ name: a }', 'without a usage counter'],
  ['{ name: a, log: x, counter: 0x80000101 }', 'cannot be given with `log`'],
])('rejects the invalid `reconciliation.tokens` setting %s', (counts, why) => {
  expect(() => parse(counts)).toThrow(why);
});

const API = { url: 'https://hsm/api/v1', user: 'operator', sha256_fingerprints: [`${'AB:'.repeat(31)}AB`] };
const netHsm = (changes: object = {}) =>
  `  - ${JSON.stringify({
    name: 'c',
    module: '/c.so',
    label: 'c',
    pin: { file: 'c' },
    profile: 'nethsm',
    environment: { P11NETHSM_CONFIG_FILE: 'p11nethsm.conf' },
    usage_api: API,
    ...changes,
  })}`;

it('reads a NetHSM’s counters through its `usage_api`', () => {
  const { tokens, reconciliation } = configOf('{ name: c }', netHsm());
  expect(reconciliation.tokens).toEqual([{ name: 'c', counter: 'api', delayMs: 0 }]);
  expect(tokens[2]?.usageApi).toMatchObject({
    fingerprints: ['ab'.repeat(32)],
    moduleConfig: '/etc/p11nethsm.conf',
  });
});

it.each([
  ['{ name: c }', { usage_api: undefined }, 'need `usage_api`'],
  ['', {}, 'is unused'],
  ['{ name: c, log: x }', {}, 'is unused'],
  ['{ name: c }', { profile: 'luna' }, '`profile: nethsm`'],
  ['{ name: c }', { environment: {} }, 'P11NETHSM_CONFIG_FILE'],
  ['{ name: c }', { usage_api: { ...API, url: 'http://hsm/api/v1' } }, 'https URL'],
  ['{ name: c }', { usage_api: { ...API, url: 'https://operator:secret@hsm/api/v1' } }, 'without a user'],
  ['{ name: c }', { usage_api: { ...API, sha256_fingerprints: [] } }, 'sha256_fingerprints'],
  ['{ name: c }', { usage_api: { ...API, sha256_fingerprints: ['abcd'] } }, '64 hex digits'],
])('rejects the counts [%s] for a NetHSM with %j', (counts, changes, why) => {
  expect(() => configOf(counts, netHsm(changes))).toThrow(why);
});
