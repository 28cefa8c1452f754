import { expect, it } from 'vitest';
import { encodeInputs } from '../../../../../policy/replay/replay-inputs.ts';
import { API, policyOf } from '../../../../../test/fakes/key-use/key-use-fixture.ts';
import { relint } from './relinting.ts';

const time = new Date(1e12).toISOString();
const facts = { sub: 'u1', aud: ['bank'], lifetime: 60n, header: { typ: 'JWT' }, scope: 'pay' };
const request = { now: 1e12, clockDoubtMs: 0, bytes: 1, version: 0, evidence: [], peerAddress: '' };
const entry = {
  kind: 'key-use',
  leaf: 7,
  time,
  subject: API,
  key: 'app/jwt',
  operation: 'sign-jwt',
  algorithm: 'ES256',
  decision: 'allow',
  rule: 'signs',
  inputs: encodeInputs({ ...request, content: 'typed', typed: { type: 'jwt', facts } }),
};

function relintUnder(when: string) {
  const rule = { id: 'signs', workloads: [API], keys: ['app/jwt'], operations: ['sign-jwt'], when };
  const policy = policyOf(JSON.stringify({ version: 1, rules: [rule] }));
  const log = { page: async () => ({ entries: [{ entry }], logSize: 8 }) };
  return relint(log, { since: time }, { policy, linters: [], files: new Map(), now: 1e12 });
}

it.each(['request.jwt.scope == "pay"', '!has(request.jwt.scope)'])(
  'leaves a JWT unchecked under `%s` if its entry lacks that claim',
  async (when) => {
    expect(await relintUnder(when)).toMatchObject({ findings: [], unchecked: [{ entries: [7] }] });
  },
);

it('judges the same JWT by a claim that its entry holds', async () => {
  const result = await relintUnder('request.jwt.sub == "u2"');
  expect(result).toMatchObject({ findings: [{ entries: [7] }], unchecked: [] });
});
