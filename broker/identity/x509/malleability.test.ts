import { hash, X509Certificate } from 'node:crypto';
import { expect, it } from 'vitest';
import { FakeLog } from '../../../test/fakes/audit/fake-log.ts';
import { createTestPki } from '../../../test/fakes/pki.ts';
import { CallerValidator } from '../caller-validator.ts';
import { parseCertificate } from './certificate.ts';
import { malleatedCertificate } from './malleability.ts';
import { trustBundleFromPem } from './trust-bundle.ts';
import { verifyX509Svid } from './x509-svid.ts';

it.each(['P-256', 'P-384', 'P-521'] as const)(
  'a frozen X.509-SVID stays frozen when s in its %s signature is negated',
  async (key) => {
    const pki = await createTestPki({ trustDomain: 'example.org' });
    const bundle = trustBundleFromPem('example.org', pki.rootPem);
    const issuer = await pki.intermediate({ key });
    const { chain } = await issuer.issue({ spiffeId: 'spiffe://example.org/api' });
    const { raw, signature } = parseCertificate(chain[0]!);
    const twin = malleatedCertificate(raw, signature, new X509Certificate(chain[1]!).publicKey)!;
    expect(twin).not.toEqual(raw);
    for (const [frozen, shown] of [
      [raw, twin],
      [twin, raw],
    ] as const) {
      const callerValidator = new CallerValidator({
        freezes: {
          isFrozen: (_kind, name) => name === hash('sha256', frozen),
          hasFrozenClaim: () => false,
          cutOffsOf: () => [],
        },
        clock: Date,
        audit: new FakeLog(),
      });
      const identity = verifyX509Svid([shown, ...chain.slice(1)], bundle, Date.now());
      expect(callerValidator.rejectionReason({ identity, peer: '' })?.reason).toBe('CREDENTIAL_FROZEN');
    }
  },
);
