import { expect, it } from 'vitest';
import { LastmileError } from '../../../client/transport/errors.ts';
import { restrictionCheck } from './broker-restrictions.ts';

const failure = (reason) => Object.assign(Object.create(LastmileError.prototype), { reason });

/** A broker that denies every other method. */
function brokerWith(methods) {
  const call = async (name, request) => methods[name]?.(request) ?? Promise.reject(failure('POLICY_DENIED'));
  return restrictionCheck({ admin: call, audit: call });
}

const freezes = [
  { kind: 'rule', subject: 'r', credentialKeys: [] },
  { kind: 'credential', subject: 'fingerprint', credentialKeys: ['key'] },
];
const states = ['compromised', 'suspended', 'destroyed'];
const Query = () => ({ enforced: [] });
const AUDITOR = {
  Query,
  GetAccess: () => ({ frozen: freezes }),
  ListKeyVersions: () => ({ keys: states.map((state, i) => ({ key: 'k', version: i + 1, state })) }),
};
const OPERATOR = {
  ...AUDITOR,
  ListFreezes: () => ({ freezes }),
  ListCertificates: ({ before }) => ({
    certificates: [{ authorityKeyId: 'ca', serial: `0${before}` }],
    continueBefore: before === 0 ? 7 : 0,
  }),
};

it.each([
  ['rule', 'r', true, true],
  ['rule', 'other', false, false],
  ['credential', 'key', true, undefined],
  ['credential', 'other', false, undefined],
  ['compromise', 'k@1', true, true],
  ['withdrawal', 'k@2', false, false],
  ['withdrawal', 'k@3', true, true],
  ['compromise', 'k@3', undefined, undefined],
  ['revocation', 'ca 07', true, undefined],
  ['revocation', 'ca 08', false, undefined],
])(
  'finds %s %s in the listings of 0.6.0 that the role may read',
  async (kind, subject, operator, auditor) => {
    const answers = [OPERATOR, AUDITOR, { Query }].map((role) => brokerWith(role)([{ kind, subject }]));
    expect(await Promise.all(answers)).toEqual([[operator], [auditor], [undefined]]);
  },
);

it('asks about many restrictions in batches, and keeps their order', async () => {
  const all = Array.from({ length: 600 }, (_, i) => ({ kind: 'rule', subject: String(i) }));
  const isEnforced = ({ subject }) => subject !== '555';
  const check = brokerWith({
    Query: ({ restrictions }) => ({ enforced: restrictions.slice(0, 250).map(isEnforced) }),
  });
  expect(await check(all)).toEqual(all.map(isEnforced));
});

it('gives no answer for a broker that fails', async () => {
  const check = brokerWith({ Query, GetAccess: () => Promise.reject(failure('CONNECTION_LOST')) });
  expect(await check(freezes)).toBeUndefined();
});
