import { afterEach, beforeEach, expect, it } from 'vitest';
import { KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { KeyLifecycle } from '../lifecycle/key-lifecycle.ts';
import { strandedWithout, tokenLossImpact } from './token-loss-impact.ts';

let fixture: KeyUseFixture;
beforeEach(() => {
  fixture = new KeyUseFixture(['one', 'two']);
});
afterEach(() => fixture.close());

const sources = () => ({
  ...fixture,
  fitness: fixture.pool.fitness,
  tokenLoad: (token) => fixture.pool.load(token),
});

function losses(serviceMs: Readonly<Record<string, number>> = {}): Record<string, unknown> {
  const found = tokenLossImpact({
    ...sources(),
    tokenLoad: (token) => ({ ...fixture.pool.load(token), serviceMs: serviceMs[token.name] ?? 0 }),
  });
  return Object.fromEntries(
    [...found].map(([{ name }, { soleKeys, capacity }]) => [name, { soleKeys, capacity }]),
  );
}

it('lists for each token the keys that would become unavailable if that token were lost', async () => {
  await fixture.create('app/both', 'ES256');
  await fixture.create('app/only', 'ES256', { tokens: ['two'] });
  // Checkpoints are signed by a drained token too.
  await fixture.create('lastmile/log', 'Ed25519', { tokens: ['one'] });
  expect(losses()).toMatchObject({ one: { soleKeys: [] }, two: { soleKeys: ['app/only#1'] } });
  fixture.token.setState('down');
  const two = { soleKeys: ['app/both#1', 'app/only#1'], capacity: 1 };
  expect(losses()).toEqual({ one: { soleKeys: [], capacity: 0 }, two });
  fixture.token.drain();
  expect(losses()).toEqual({ two });
});

it('does not count a frozen token as a fallback, and still lists the keys held only by a restarting token', async () => {
  await fixture.create('app/both', 'ES256');
  await fixture.create('app/only', 'ES256', { tokens: ['one'] });
  await fixture.freezes.put({ kind: 'token', subject: 'two', reason: '', by: '', since: '' });
  const one = { soleKeys: ['app/both#1', 'app/only#1'], capacity: 1 };
  const two = { soleKeys: [], capacity: 0 };
  expect(losses()).toEqual({ one, two });
  fixture.token.setState('starting');
  expect(losses()).toEqual({ one: { ...one, capacity: 0 }, two: { ...two, soleKeys: ['app/both#1'] } });
  fixture.token.login();
  // No key has passed its self-test there yet.
  expect(losses()).toMatchObject({ one: { soleKeys: one.soleKeys } });
  await fixture.keys.settled();
  expect(losses()).toEqual({ one, two });
});

it('reports a deactivated encryption key as at risk from losing its only token, but not a deactivated signing key', async () => {
  const lifecycle = new KeyLifecycle(fixture.catalog, fixture.keys);
  for (const [key, algorithm] of [
    ['app/signs', 'ES256'],
    ['app/seals', 'A256GCM'],
  ] as const) {
    await fixture.create(key, algorithm, { tokens: ['one'] });
    await lifecycle.change('deactivate', key, 1);
  }
  expect(losses()).toMatchObject({ one: { soleKeys: ['app/seals#1'] } });
});

it("computes each token's share of total capacity from operation latency, if that is known for all tokens", () => {
  expect(losses({ one: 1 })).toMatchObject({ one: { capacity: 0.5 }, two: { capacity: 0.5 } });
  expect(losses({ one: 1, two: 3 })).toMatchObject({ one: { capacity: 0.75 }, two: { capacity: 0.25 } });
});

it('lists the keys, including the log key, that would have no unfrozen replica if the given tokens were removed', async () => {
  await fixture.create('app/both', 'ES256');
  await fixture.create('lastmile/log', 'Ed25519', { tokens: ['one'] });
  const without = (...names: string[]) => [
    ...strandedWithout(
      fixture.tokens.filter(({ name }) => names.includes(name)),
      sources(),
    ).values(),
  ];
  expect([without('one'), without('two')]).toEqual([[['lastmile/log#1']], []]);
  expect(without('one', 'two')).toEqual([['app/both#1', 'lastmile/log#1'], ['app/both#1']]);
  await fixture.freezes.put({ kind: 'token', subject: 'one', reason: '', by: '', since: '' });
  expect(without('two')).toEqual([['app/both#1']]);
});

it('does not count a token that fails to encrypt as a fallback, unless all fail', async () => {
  await fixture.create('app/box', 'A256GCM');
  const refuseEncryption = (token) => {
    token.fault = ({ kind }) =>
      kind === 'encrypt'
        ? { reason: 'KEY_UNUSABLE', performed: 'no', ckr: 'CKR_MECHANISM_INVALID' }
        : undefined;
    return fixture.pool.marks.readmit(token);
  };
  await refuseEncryption(fixture.tokens[1]);
  expect(losses()).toMatchObject({ one: { soleKeys: ['app/box#1'] }, two: { soleKeys: [] } });
  expect([...strandedWithout([fixture.token], sources()).values()]).toEqual([['app/box#1']]);
  await refuseEncryption(fixture.token);
  expect(losses()).toMatchObject({ one: { soleKeys: [] }, two: { soleKeys: [] } });
});

it('lists the keys that only slow tokens would serve, and does not count them as stranded', async () => {
  const version = await fixture.create('app/slow', 'ES256');
  await fixture.create('app/fast', 'ES256');
  const left = () =>
    [...tokenLossImpact(sources()).values()].map(({ soleKeys, keysLeftSlow }) => [soleKeys, keysLeftSlow]);
  const health = fixture.pool.health(fixture.token);
  health.slowOperations.set({ version, call: 'sign', algorithm: 'ES256' }, 3000);
  expect(left()).toEqual([
    [[], []],
    [[], ['app/slow#1']],
  ]);
  health.foundSlow(3000);
  expect(left()[1][1].toSorted()).toEqual(['app/fast#1', 'app/slow#1']);
});
