import { expect, test } from 'vitest';
import { failureOf, find, openToken, serve } from '../../test/fakes/token-supervisor-fixture.ts';
import { WorkerFrame } from '../protocol/worker-frames.ts';

test('without a login, neither PIN flags nor an interrupted start block the token', async () => {
  const config = { profile: 'generic', pin: { kind: 'none' } } as const;
  const first = openToken({ config });
  await find(first);
  const second = openToken({ config, ledger: first.ledger });
  await find(second, { pinLocked: true, pinCountLow: true });
  expect(second.worker.received(WorkerFrame.Login)).toHaveLength(1);
});

test('a Crypto User sends no change to the device', async () => {
  const { token, worker } = await serve(openToken({ config: { profile: 'luna', role: 'crypto-user' } }));
  const refusal = failureOf(token.administration.destroyBound(1, new Uint8Array()));
  expect(worker.received(WorkerFrame.Administer)).toEqual([]);
  expect(await refusal).toMatchObject({ reason: 'OPERATION_UNSUPPORTED', performed: 'no' });
});

test('a profile without a Crypto User never sends that PIN as the ordinary user', () => {
  expect(() => openToken({ config: { profile: 'generic', role: 'crypto-user' } })).toThrow('profile');
});
