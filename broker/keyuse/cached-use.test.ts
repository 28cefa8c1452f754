import { expect, test } from 'vitest';
import { callerOf, callFor } from '../../test/fakes/key-use/key-use-fixture.ts';
import { CachedUse, UseSnapshots } from './cached-use.ts';
import type { Permitted } from './use.ts';

const FIRST: Permitted = {
  caller: callerOf(),
  call: callFor(),
  operation: 'sign',
  key: 'payments/jwt',
  algorithm: 'ES256',
  version: undefined,
  decision: { effect: 'allow', rule: 'signs', policyHash: 'one' },
  decisionInputs: {
    now: 1,
    clockDoubtMs: 0,
    bytes: 32,
    digest: 'sha256:aa',
    content: 'message',
    version: 0,
    typed: undefined,
    evidence: ['x509-svid'],
    peerAddress: '127.0.0.1',
  },
};

const under = (decisionInputs: Partial<Permitted['decisionInputs']>): Partial<Permitted> => ({
  decisionInputs: { ...FIRST.decisionInputs, ...decisionInputs },
});

test.each<[string, Partial<Permitted>, boolean]>([
  [
    'another call, time, size and digest',
    { call: callFor(), ...under({ now: 2, clockDoubtMs: 9, bytes: 7, digest: 'sha256:bb' }) },
    true,
  ],
  ['another caller', { caller: callerOf() }, false],
  ['another key', { key: 'payments/other' }, false],
  ['another decision', { decision: { ...FIRST.decision, rule: 'other' } }, false],
  ['an extra field', { only: new Set(['serial']) }, false],
  ['another content type', under({ content: 'digest' }), false],
  ['an extra policy input', under({ isProven: true }), false],
  ['an encryption context', under({ encryption: { customer: 'acme' } }), false],
  ['a request context', under({ context: { ticket: 'T-1' } }), false],
])(
  "each cached response keeps its own request's policy inputs when a second request has %s",
  (_what, change, isShared) => {
    for (const uses of [
      [FIRST, { ...FIRST, ...change }],
      [{ ...FIRST, ...change }, FIRST],
    ]) {
      const shared = new UseSnapshots();
      const all = uses.map((use) => {
        const grounds = shared.of(use);
        const { call: _call, ...rest } = use;
        expect(
          new CachedUse(async () => undefined, grounds, use.decisionInputs, 'id', 1, 'rule').before,
        ).toStrictEqual(rest);
        return grounds;
      });
      expect(all[0] === all[1]).toBe(isShared);
    }
  },
);
