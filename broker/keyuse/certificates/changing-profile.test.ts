import { expect, it, onTestFinished } from 'vitest';
import { IssuingFixture, issuingPolicy } from '../../../test/fakes/certificates/issuing-fixture.ts';
import { ParentCa, webProfile } from '../../../test/fakes/certificates/parent-ca.ts';
import { callerOf, callFor, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { typedSigner } from '../../../test/fakes/key-use/typed-signer.ts';
import { typedHandlers } from '../../api/workload/typed-handlers.ts';
import type { Failure } from '../../common/errors/failure.ts';
import { codec } from '../../proto/codec.ts';

it('a certificate request in flight succeeds after a profile edit only if the edit just adds or removes other issuers, or allows ML-DSA', async () => {
  using parent = await ParentCa.make();
  const ca = await new IssuingFixture(['one']).start(parent);
  onTestFinished(() => ca.close());
  const spki = typedSigner('ES256').key.publicKey;
  const [own, other] = [ca.issuers, await parent.certifyKey(typedSigner('ES256').key.publicKey)];
  const request = codec<object, object>('lastmile.v1.SignCertificateRequest').encode({
    key: 'ca',
    profile: 'web',
    publicKey: { spki, dnsNames: ['api.example'] },
  });
  const { SignCertificate } = typedHandlers(
    ca.keyUse,
    { profileOf: (id) => ca.policy.certificateProfile(id), notBeforeOf: () => 'none', now: Date.now },
    () => ({}),
  );
  const outcome = async (
    before: string,
    after: string,
    baseUrl = 'http://a',
    [was, is] = [{}, {}],
  ): Promise<string> => {
    ca.policy = policyOf(issuingPolicy({ ...webProfile(before, 'http://a'), ...was }));
    const serial = ca.token.hold('random');
    const answer = SignCertificate(callerOf(), callFor(), request);
    await serial.reached;
    ca.policy = policyOf(issuingPolicy({ ...webProfile(after, baseUrl), ...is }), 'sha256:second');
    serial.release();
    return answer.then(
      () => 'issued',
      ({ reason }: Failure) => reason,
    );
  };
  expect(await outcome(own, own + other)).toBe('issued');
  expect(await outcome(other + own, own)).toBe('issued');
  expect(await outcome(own + other, other)).toBe('POLICY_DENIED');
  expect(await outcome(own, own, 'http://b')).toBe('POLICY_DENIED');
  for (const term of [{ mlDsaIssuer: true }, { mlDsaSubjects: true }]) {
    expect(await outcome(own, own, 'http://a', [{}, term])).toBe('issued');
    expect(await outcome(own, own, 'http://a', [term, {}])).toBe('POLICY_DENIED');
  }
});
