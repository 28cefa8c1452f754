import 'reflect-metadata';
import { AsnConvert } from '@peculiar/asn1-schema';
import { GeneralName, GeneralSubtree, GeneralSubtrees, NameConstraints } from '@peculiar/asn1-x509';
import { Extension } from '@peculiar/x509';
import { beforeAll, describe, expect, it } from 'vitest';
import {
  createTestPki,
  type IssueOptions,
  type TestAuthority,
  type TestPki,
} from '../../../test/fakes/pki.ts';
import { rejectionOf } from '../../../test/fakes/runner/rejection.ts';
import { IdentityError } from '../identity.ts';
import { trustBundleFromPem } from './trust-bundle.ts';
import { verifyX509Svid } from './x509-svid.ts';

const WORKLOAD = 'spiffe://example.org/ns/payments/sa/api';

let pki: TestPki;
beforeAll(async () => {
  pki = await createTestPki({ trustDomain: 'example.org' });
});

/** Resolves to the SVID's SPIFFE ID. */
async function verified(options: IssueOptions, from: TestAuthority): Promise<string> {
  const { chain } = await from.issue({ spiffeId: WORKLOAD, ...options });
  return verifyX509Svid(chain, trustBundleFromPem('example.org', pki.rootPem), Date.now()).spiffeId.id;
}

async function refusal(options: IssueOptions, from: TestAuthority): Promise<readonly string[]> {
  const { reason, message } = await rejectionOf(verified(options, from), IdentityError);
  return [reason, message];
}

describe('name constraints', () => {
  it('accepts only names within the permitted subtrees', async () => {
    const middle = await pki.intermediate({ permittedUris: ['example.org'], permittedDns: ['example.org'] });
    expect(await verified({ dnsNames: ['a.example.org', 'example.org'] }, middle)).toBe(WORKLOAD);
    expect(await refusal({ dnsNames: ['notexample.org'] }, middle)).toMatchObject([
      'SVID_UNTRUSTED',
      expect.stringMatching(/outside/),
    ]);
  });

  it('rejects a wildcard that covers an excluded host', async () => {
    const middle = await pki.intermediate({ excludedDns: ['secret.example.org'] });
    expect(await refusal({ dnsNames: ['*.example.org'] }, middle)).toMatchObject([
      'SVID_UNTRUSTED',
      expect.stringMatching(/excluded/),
    ]);
    expect(await verified({ dnsNames: ['*.other.org'] }, middle)).toBe(WORKLOAD);
  });

  it('ignores constraints on a name type that the certificate does not use', async () => {
    expect(await verified({}, await pki.intermediate({ permittedEmails: ['example.org'] }))).toBe(WORKLOAD);
  });

  it('enforces constraints on email addresses', async () => {
    const middle = await pki.intermediate({ permittedEmails: ['example.org'] });
    expect(await verified({ emails: ['a@example.org'] }, middle)).toBe(WORKLOAD);
    await expect(verified({ emails: ['a@other.org'] }, middle)).rejects.toThrow('is outside');
  });

  it('fails closed if a constraint cannot be checked', async () => {
    const middle = await pki.intermediate({ permittedEmails: ['@example.org'] });
    await expect(verified({ emails: ['a@example.org'] }, middle)).rejects.toThrow('cannot be checked');
  });

  it('rejects an SVID if a name constraint of its intermediate CA sets the `maximum` field', async () => {
    const subtree = new GeneralSubtree({
      base: new GeneralName({ uniformResourceIdentifier: 'example.org' }),
      maximum: 1,
    });
    const constraints = new NameConstraints({ permittedSubtrees: new GeneralSubtrees([subtree]) });
    const extraExtensions = [new Extension('2.5.29.30', true, AsnConvert.serialize(constraints))];
    expect(await refusal({}, await pki.intermediate({ extraExtensions }))).toMatchObject([
      'SVID_UNTRUSTED',
      expect.stringMatching(/maximum/),
    ]);
  });

  it('rejects an IP address if a subnet of its CA has a mask that is not a prefix', async () => {
    // NameConstraints that exclude 10.0.0.0 with this mask.
    const excluding = (mask: string) => {
      const der = Buffer.from(`300ea10c300a87080a000000${mask}`, 'hex');
      return pki.intermediate({ extraExtensions: [new Extension('2.5.29.30', true, der)] });
    };
    const options = { ipAddresses: ['10.1.0.1'] };
    expect(await verified(options, await excluding('ffff0000'))).toBe(WORKLOAD);
    await expect(verified(options, await excluding('ff000000'))).rejects.toThrow('is excluded');
    await expect(verified(options, await excluding('ff00ff00'))).rejects.toThrow('cannot be checked');
  });

  it('enforces constraints through subordinate intermediates', async () => {
    const middle = await (await pki.intermediate({ excludedUris: ['example.org'] })).intermediate();
    expect(await refusal({}, middle)).toMatchObject(['SVID_UNTRUSTED', expect.stringMatching(/excluded/)]);
  });
});
