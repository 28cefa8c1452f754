import { expect, test } from 'vitest';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { parseConfig } from '../../server/config/config.ts';
import { proxyFor } from './proxy.ts';

const parse = (egress, more = '') =>
  parseConfig(
    Buffer.from(`${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]
egress: ${JSON.stringify(egress)}\n${more}`),
    { file: '/nowhere/lastmile.yaml' },
  );
const proxy = 'http://proxy.example:3128';

test.each([
  ['example.org', 'https://example.org', 'https://notexample.org'],
  ['example.org', 'https://a.b.example.org.', 'https://example.org.other'],
  ['.Example.org', 'tls://SIEM.example.org:6514', 'tls://siem.example.com:6514'],
  ['*.example.org', 'https://a.example.org', 'https://org'],
  ['example.org:443', 'https://example.org', 'https://example.org:8443'],
  ['10.0.0.1', 'https://10.0.0.1:8443', 'https://10.0.0.10'],
  ['10.0.0.0/8', 'https://10.1.2.3', 'https://11.0.0.1'],
  ['fd00::/8', 'https://[fd00::1]', 'https://[fc00::1]'],
  ['0:0:0:0:0:0:0:1', 'https://[::1]', 'https://[::2]'],
  ['[::1]:8443', 'https://[::1]:8443', 'https://[::1]'],
])('no_proxy %s exempts %s but not %s', (entry, direct, proxied) => {
  const { egress } = parse({ proxy, no_proxy: [entry] });
  expect([direct, proxied].map((url) => proxyFor(new URL(url), egress)?.origin)).toEqual([undefined, proxy]);
});

test('http:// and tcp:// URLs bypass the proxy, as does every URL if no_proxy is *', () => {
  for (const url of ['http://127.0.0.1:4318', 'tcp://127.0.0.1:514'])
    expect(proxyFor(new URL(url), parse({ proxy }).egress)).toBeUndefined();
  expect(proxyFor(new URL('https://a.example'), parse({ proxy, no_proxy: ['*'] }).egress)).toBeUndefined();
});

test.each(['proxy:3128', 'socks5://proxy', 'http://me:hunter2@proxy', 'http://proxy/a.pac'])(
  'rejects the invalid proxy URL %s without leaking a password in the error',
  (url) => {
    expect(() => parse({ proxy: url })).toThrow('must be http://HOST:PORT');
    expect(() => parse({ proxy: url })).not.toThrow('hunter2');
  },
);

test.each(['', 'a.org,b.org', 'https://a.org', '10.0.0.0/33', '10.*', 'a.org:70000'])(
  'the no_proxy entry "%s" is refused',
  (entry) => expect(() => parse({ proxy, no_proxy: [entry] })).toThrow('must be one domain'),
);

test("copies the proxy settings into each issuer's and bundle endpoint's configuration, so that a reload applies a new proxy", () => {
  const { egress, attestation, trustDomains } = parse(
    { proxy },
    `attestation: { audience: a, issuers: [{ name: idp, type: oidc, issuer: "https://idp.example" }] }
trust_domains: [{ name: partner.org, endpoint: { url: "https://partner.org", profile: https_web } }]`,
  );
  expect([egress, attestation.issuers[0].jwks.egress, trustDomains[1].endpoint.egress]).toEqual(
    Array(3).fill({ proxy, noProxy: [] }),
  );
});
