import { expect, it } from 'vitest';
import { LastmileError } from '../../client/transport/errors.ts';
import { restrictionCheck } from './broker-restrictions.ts';

const failure = (reason) => Object.assign(Object.create(LastmileError.prototype), { reason });

const brokerWith = ({ Query }) => restrictionCheck({ audit: async (_, request) => Query(request) });

it('asks about many restrictions in batches, and keeps their order', async () => {
  const all = Array.from({ length: 600 }, (_, i) => ({ kind: 'rule', subject: String(i) }));
  const isEnforced = ({ subject }) => subject !== '555';
  const check = brokerWith({
    Query: ({ restrictions }) => ({ enforced: restrictions.slice(0, 250).map(isEnforced) }),
  });
  expect(await check(all)).toEqual(all.map(isEnforced));
});

it.each([
  ['fails', () => Promise.reject(failure('CONNECTION_LOST'))],
  ['skips a restriction', () => ({ enforced: [true] })],
])('gives no answer for a broker that %s', async (_, Query) => {
  const rules = ['a', 'b'].map((subject) => ({ kind: 'rule', subject }));
  expect(await brokerWith({ Query })(rules)).toBeUndefined();
});
