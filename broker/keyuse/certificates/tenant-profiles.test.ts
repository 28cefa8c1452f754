import { afterEach, beforeEach, expect, it } from 'vitest';
import { ParentCa, webProfile } from '../../../test/fakes/certificates/parent-ca.ts';
import { failureOf, KeyUseFixture, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { withTenants } from '../../../test/fakes/policy/tenant-policy.ts';
import { distinctPublicKeys } from '../../keys/public-keys.ts';
import { checkNextIssuerKey } from '../../server/policy/issuer-validity.ts';
import { profileFindingsOf } from '../../server/policy/profile-check.ts';
import { issuerCsrs } from './issuer-csr.ts';
import { IssuerKeys } from './issuer-keys.ts';

/** Certificates are public, so a tenant can put any other tenant's certificate in its own profile. */

let fixture: KeyUseFixture;
let parent: ParentCa;
beforeEach(async () => {
  fixture = new KeyUseFixture();
  parent = await ParentCa.make();
});
afterEach(async () => {
  parent[Symbol.dispose]();
  await fixture.close();
});

const policyWith = (issuer: string): Uint8Array =>
  withTenants({
    shop: { certificateProfiles: [{ ...webProfile(issuer, 'http://pki.example'), id: 'shop.web' }] },
  });

it.each([
  ['shop/ca', true],
  ['bank/ca', false],
])(
  "a tenant's certificate profile affects the CRLs, rotation and CSRs of the key %s only if the tenant owns it (owned: %s)",
  async (key, hasSay) => {
    const version = await fixture.create(key, 'ES256');
    const publicKeys = distinctPublicKeys(version);
    const bytes = policyWith(await parent.certifyKey(publicKeys[0]!));
    expect((await profileFindingsOf(bytes, 'p', Date.now())).issues).toEqual([]);
    const profiles = policyOf(new TextDecoder().decode(bytes)).certificateProfiles;
    expect((await new IssuerKeys(fixture.catalog).of(profiles)).length > 0).toBe(hasSay);
    expect(checkNextIssuerKey(profiles, { id: `${key}#2`, publicKeys: [] }, publicKeys) !== undefined).toBe(
      hasSay,
    );
    const { message } = await failureOf(issuerCsrs(fixture.keyUse.ownSigning, profiles, [version], 0));
    expect(message).toContain(hasSay ? 'no next version yet' : 'no certificate profile has');
  },
);

it("rejects a tenant's CA certificate whose subject key identifier is not derived from its public key", async () => {
  const [publicKey] = distinctPublicKeys(await fixture.create('shop/ca', 'ES256'));
  const extensions =
    'basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign,cRLSign\nsubjectKeyIdentifier=0102\n';
  const issuer =
    await parent.openssl`x509 -new -subj /CN=i -force_pubkey ${publicKey!} -extfile ${extensions} -CA root.pem -CAkey root.key -days 900`;
  expect((await profileFindingsOf(policyWith(issuer), 'p', Date.now())).issues).toMatchObject([
    { file: 'p#shop', message: expect.stringContaining('subject key identifier') },
  ]);
});
