import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { KeyUseFixture, policyOf } from '../../../../test/fakes/key-use/key-use-fixture.ts';
import {
  callAdmin,
  OPERATORS_POLICY,
  operatorServicesOf,
} from '../../../../test/fakes/key-use/operator-services.ts';

let fixture: KeyUseFixture;
beforeEach(async () => {
  fixture = new KeyUseFixture();
  fixture.policy = policyOf(OPERATORS_POLICY);
  await fixture.create('app/k', 'ES256');
});
afterEach(() => {
  vi.useRealTimers();
  return fixture.close();
});

const add = (name: string, provenance: string) =>
  fixture.catalog.add({
    ...fixture.catalog.find('app/k', 1)!,
    name,
    id: `${name}#1`,
    provenance,
    objects: [],
  });

it.each(['imported', 'bound'])(
  'GetKey waits up to two seconds for the self-test of a key that is %s',
  async (provenance) => {
    await add('app/old', provenance);
    const services = operatorServicesOf(fixture);
    const test = vi.spyOn(services.keys, 'test').mockReturnValue(new Promise(() => undefined));
    await callAdmin(services, 'GetKey', { key: 'app/k' });
    expect(test).not.toHaveBeenCalled();
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    const shown = callAdmin(services, 'GetKey', { key: 'app/old' });
    await vi.advanceTimersByTimeAsync(1_000);
    vi.spyOn(services.keys, 'wasExtractable').mockReturnValue(true);
    await vi.advanceTimersByTimeAsync(1_000);
    expect(await shown).toMatchObject({ versions: [{ onceExtractable: true }] });
  },
);

it('ListKeyVersions lets other work run during a long listing', async () => {
  for (let i = 1; i < 100; i++) await add(`app/${i}`, 'generated');
  const encryptionsReserved = vi.fn(async () => 0);
  const listed = callAdmin(operatorServicesOf(fixture, { encryptionsReserved }), 'ListKeyVersions', {});
  await new Promise(setImmediate);
  expect(encryptionsReserved.mock.calls.length).toBeLessThan(50);
  expect(await listed).toHaveProperty('keys.length', 100);
});
