import { describe, expect, it } from 'vitest';
import {
  ANNA,
  BEN,
  CLEO,
  DAN,
  file,
  PEOPLE,
  person,
  policyOf,
  QUORUM,
  refusals,
  SETTLE,
  sshLine,
  warnings,
  x,
} from '../../test/fakes/approvals/quorum-policy.ts';

describe('duplicate approvers', () => {
  const withPeople = (...approvers: object[]): string =>
    refusals(file({ approvers, groups: { treasury: ['anna'] } }));
  it('rejects two approvers with the same key', () => {
    expect(withPeople(person('anna', ANNA), person('ben', ANNA))).toContain(
      'this key already belongs to `anna`: `ben` would count the same person twice',
    );
  });
  it('rejects two approvers with the same public key, even if only one copy is in SSH format', () => {
    const ben = {
      id: 'ben',
      keys: [
        { method: 'jws', publicKey: BEN },
        { method: 'sshsig', publicKey: `${sshLine(ANNA)} ben@home` },
      ],
    };
    expect(withPeople(person('anna', ANNA), ben)).toMatch(
      /p\.yaml:3:\d+: this key already belongs to `anna`/,
    );
  });
  it('rejects a shared passkey, and a shared or missing credential id', () => {
    const cose = (key: string): string =>
      Buffer.concat([
        Buffer.from('a401010327200621', 'hex'),
        Buffer.from([0x58, 32]),
        Buffer.from(x(key), 'base64url'),
      ]).toString('base64url');
    const passkey = (id: string, key: string, credentialId: string): object => ({
      id,
      keys: [{ method: 'webauthn', publicKey: cose(key), credentialId }],
    });
    expect(withPeople(passkey('anna', ANNA, 'AQID'), passkey('ben', BEN, 'AQIE'))).toBe('');
    expect(withPeople(passkey('anna', ANNA, 'AQID'), passkey('ben', BEN, 'AQID'))).toContain(
      'this key already belongs to `anna`',
    );
    expect(withPeople(passkey('anna', ANNA, 'AQID'), passkey('ben', ANNA, 'AQIE'))).toContain(
      'this key already belongs to `anna`',
    );
    expect(withPeople({ id: 'anna', keys: [{ method: 'webauthn', publicKey: cose(ANNA) }] })).toContain(
      '`credentialId` is required',
    );
  });
  it('rejects two approvers with overlapping SPIFFE IDs', () => {
    const spiffeId = 'spiffe://example.org/human/anna';
    expect(withPeople(person('anna', ANNA, { spiffeId }), person('ben', BEN, { spiffeId }))).toContain(
      'this SPIFFE ID already belongs to `anna`',
    );
    const alsoRequestsAs = ['spiffe://example.org/human/*'];
    expect(withPeople(person('anna', ANNA, { spiffeId }), person('ben', BEN, { alsoRequestsAs }))).toContain(
      'this SPIFFE ID already belongs to `ben`',
    );
  });
  it('rejects duplicate ids, ignoring case', () => {
    expect(withPeople(person('anna', ANNA), person('anna', BEN))).toMatch(
      /`anna` is already used: .* move this entry's key to the `keys` of the first `anna` .* another id/,
    );
    expect(withPeople(person('anna', ANNA), person('Anna', BEN))).toContain('differ only in case');
  });
  it('rejects a key or group member that is listed twice', () => {
    const key = { method: 'jws', publicKey: ANNA };
    expect(withPeople({ id: 'anna', keys: [key, key] })).toContain('this key is listed twice');
    expect(refusals(file({ approvers: PEOPLE, groups: { treasury: ['anna', 'anna'] } }))).toContain(
      '`anna` is listed twice in `treasury`',
    );
  });
  it('lets one approver register the same public key for both JWS and SSH signatures', () => {
    const both = [
      { method: 'jws', publicKey: ANNA },
      { method: 'sshsig', publicKey: sshLine(ANNA) },
    ];
    expect(withPeople({ id: 'anna', keys: both })).toBe('');
  });
});

describe('approver validation', () => {
  it.each<[string, object, string]>([
    [
      'an approver without a key',
      { approvers: [{ id: 'anna', keys: [] }] },
      '`approvers[0].keys` is too small',
    ],
    ['an incomplete key', { approvers: [person('anna', '{}')] }, 'p.yaml:3:'],
    [
      'a private key',
      { approvers: [person('anna', '{"kty":"OKP","d":"AA"}')] },
      'the key contains private key material',
    ],
    [
      'a credential id on a non-WebAuthn key',
      { approvers: [{ id: 'anna', keys: [{ method: 'jws', publicKey: ANNA, credentialId: 'AQID' }] }] },
      '`credentialId` is for `method: webauthn` only',
    ],
    [
      'an invalid SPIFFE ID',
      { approvers: [person('anna', ANNA, { spiffeId: 'anna' })] },
      'is not a SPIFFE ID',
    ],
    [
      'a SPIFFE ID without a path',
      { approvers: [person('anna', ANNA, { spiffeId: 'spiffe://example.org' })] },
      'is not a SPIFFE ID with a path',
    ],
    [
      'an invalid `alsoRequestsAs` pattern',
      { approvers: [person('anna', ANNA, { alsoRequestsAs: ['*'] })] },
      '`*` ',
    ],
    ['a misspelt group member', { approvers: PEOPLE, groups: { treasury: ['ana'] } }, 'did you mean `anna`?'],
    [
      'a group member who is not an approver',
      { groups: { treasury: ['anna'] } },
      'there is no approver `anna`',
    ],
  ])('rejects a policy whose approver settings have this mistake: %s', (_, parts, message) =>
    expect(refusals(file(parts))).toContain(message),
  );
});

describe('separation of requester and approver', () => {
  const asks = (...ids: string[]): object => ({
    approvers: [
      person('anna', ANNA, { alsoRequestsAs: ids }),
      person('ben', BEN),
      person('cleo', CLEO),
      person('dan', DAN),
    ],
  });
  it('rejects a rule whose only requester is one of its approvers', () => {
    expect(refusals(policyOf(QUORUM, {}, asks(SETTLE)))).toContain(
      '`anna` is the only requester under this rule',
    );
    const spiffeId = SETTLE;
    expect(
      refusals(policyOf(QUORUM, {}, { approvers: [person('anna', ANNA, { spiffeId }), ...PEOPLE.slice(1)] })),
    ).toContain('`anna` is the only requester under this rule');
    expect(refusals(policyOf(QUORUM, {}, asks('spiffe://example.org/ns/treasury/**')))).toContain(
      '`anna` is',
    );
  });
  it('accepts an approver who is one of many requesters', () => {
    const workloads = ['spiffe://example.org/ns/treasury/sa/*'];
    expect(warnings(policyOf(QUORUM, { workloads }, asks(SETTLE)))).toEqual([]);
  });
  it('warns if some requesters cannot reach the quorum', () => {
    const workloads = [SETTLE, 'spiffe://example.org/ns/treasury/sa/other'];
    const three = { ...QUORUM, approvals: 3 };
    expect(warnings(policyOf(three, { workloads }, asks(SETTLE)))).toEqual([
      expect.stringContaining(`requests from \`${SETTLE}\` cannot get 3 approvals from treasury`),
    ]);
  });
  it('rejects a rule if no requester can reach the quorum', () => {
    const other = 'spiffe://example.org/ns/treasury/sa/other';
    const approvers = [
      person('anna', ANNA, { alsoRequestsAs: [SETTLE] }),
      person('ben', BEN, { alsoRequestsAs: [other] }),
    ];
    const parts = { approvers, groups: { treasury: ['anna', 'ben'] } };
    expect(refusals(policyOf(QUORUM, { workloads: [SETTLE, other] }, parts))).toContain(
      'cannot get 2 approvals',
    );
  });
});
