import { X509Certificate } from 'node:crypto';
import { expect, it } from 'vitest';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { createTestPki } from '../../../test/fakes/pki.ts';
import { unreachableReasons } from './reachability.ts';

const day = (number: number) => new Date(Date.UTC(2030, 0, number));
const days = (from: number, to: number) => ({ notBefore: day(from), notAfter: day(to) });
const pki = await createTestPki({ trustDomain: 'example.org', ...days(1, 30) });
const ca = await pki.intermediate(days(10, 20));
const leaf = await ca.issue({ spiffeId: 'spiffe://example.org/lastmile', ...days(5, 25) });
const other = await createTestPki({ trustDomain: 'other.example', ...days(12, 14) });

function outages(at: number, { roots = [pki.rootPem], allowsSelfSigned = false, listening = [true] } = {}) {
  const tls = {
    chain: leaf.chain.map((der) => new X509Certificate(der)),
    bundles: roots.map((pem) => ({ roots: [new X509Certificate(pem)] })),
  };
  const gateways = listening.map((isListening, i) => ({ name: `gateway-${i + 1}`, isListening }));
  gateways.push({ name: 'control-gateway', isListening: true });
  return unreachableReasons({ tls, allowsSelfSigned, gateways }, day(at).getTime());
}

const reasons = (...facts) =>
  outages(...facts)
    .map(({ reason }) => reason)
    .join('\n');

it('reports a leaf or an intermediate outside its validity period', () => {
  expect(reasons(15)).toBe('');
  for (const at of [4, 26]) expect(reasons(at)).toMatch(/not valid: it lasts from Jan +5 .* to Jan 25/);
  for (const at of [9, 21]) expect(reasons(at)).toContain('a CA certificate in its chain lasts from Jan 10');
});

it('ignores an expired certificate that is not on the path', async () => {
  const chain = [...leaf.chain, (await other.intermediate(days(1, 2))).certificatePem];
  const tls = { chain: chain.map((one) => new X509Certificate(one)), bundles: [] };
  expect(unreachableReasons({ tls, allowsSelfSigned: true, gateways: [] }, day(15).getTime())).toEqual([]);
});

it('needs one valid root in any trust domain, unless workloads may connect without one', () => {
  const roots = [other.rootPem];
  for (const at of [11, 15]) expect(reasons(at, { roots })).toMatch(/^no trust root is valid/);
  expect(reasons(15, { roots: [...roots, pki.rootPem] })).toBe('');
  expect(reasons(15, { roots, allowsSelfSigned: true })).toBe('');
});

it('needs one workload gateway', () => {
  expect(reasons(15, { listening: [false, false] })).toMatch(/^no workload gateway/);
  expect(reasons(15, { listening: [false, true] })).toBe('');
});

it('raises a critical alarm for each reason', async () => {
  const alarms = outages(31, { listening: [false] }).map(({ alarm }) => alarm);
  expect(alarms).toMatchObject(Array(3).fill({ severity: 'critical' }));
  await expectAlarm('broker-certificate-invalid', alarms);
  await expectAlarm('no-valid-trust-root', alarms);
  await expectAlarm('gateways-down', alarms);
});
