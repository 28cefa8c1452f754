import { generateKeyPairSync } from 'node:crypto';
import { afterAll, expect, it } from 'vitest';
import { compilePolicy } from '../../../policy/decide/compile.ts';
import { KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import type { KeyState } from '../../keys/key-state.ts';
import { versionGrowthAlarms } from './version-growth.ts';

const fixture = new KeyUseFixture(['a']);
afterAll(() => fixture.close());
const first = await fixture.create('app/k', 'Ed25519');
Object.assign(fixture.tokens[0]!, { settings: { profile: 'yubihsm' } });
const RETIRING = 'publish: { as: app }, retire: { after: 7d }';

function versions(
  count: number,
  state: KeyState,
  name = 'app/k',
  spki = first.objects[0]!.publicKey,
): KeyVersion[] {
  return Array.from({ length: count }, (_, i) => {
    const publicKey = Buffer.from(spki);
    publicKey.writeUInt16BE(i, publicKey.length - 8);
    return { ...first, name, version: i + 1, state, objects: [{ ...first.objects[0]!, publicKey }] };
  });
}

const warnings = (all: readonly KeyVersion[], terms?: string) => warningsOf(alarms(all, terms));

function alarms(all: readonly KeyVersion[], terms = 'rotation: { every: 30d }') {
  const text = `version: 1\nkeys: [{ id: app, keys: ["app/*"], ${terms} }]\n`;
  return versionGrowthAlarms(all, fixture.keys, compilePolicy(Buffer.from(text), { hash: 'h' }));
}

it('warns at three quarters of the keys that a reader accepts, counting only published ones', () => {
  expect(warnings(versions(47, 'deactivated'), RETIRING)).toEqual([]);
  expect(warnings(versions(48, 'destroy-scheduled'), RETIRING)).toEqual([]);
  expect(warnings(versions(48, 'deactivated'), RETIRING)).toEqual([
    expect.stringMatching(
      /^the key set app has 48 keys .*app\/k \(48\).*retire\.after.*lastmile keys retire/,
    ),
  ]);
});

it('warns about a set of few but large keys', () => {
  const spki = generateKeyPairSync('ml-dsa-65').publicKey.export({ type: 'spki', format: 'der' });
  const large = versions(15, 'deactivated', 'app/k', spki).map(
    (one): KeyVersion => ({ ...one, algorithms: ['ML-DSA-65'] }),
  );
  expect(warnings(large, RETIRING)).toEqual([expect.stringMatching(/15 keys in 4\d KiB/)]);
});

it("warns at three quarters of a token's objects, which only destruction frees", () => {
  expect(warnings([...versions(191, 'deactivated'), ...versions(1, 'destroyed', 'app/a')])).toEqual([]);
  expect(warnings([...versions(1, 'destroy-scheduled', 'app/a'), ...versions(191, 'deactivated')])).toEqual([
    expect.stringMatching(
      /192 of the 256 objects of token a.*app\/k \(191\), app\/a \(1\).*set `after` and `destroy`/,
    ),
  ]);
});

it('advises retire where deactivated versions stay published', () => {
  expect(warnings(versions(2, 'deactivated'), 'publish: { as: app }')).toEqual([]);
  expect(warnings(versions(3, 'deactivated'), 'publish: { as: app }')).toEqual([
    expect.stringContaining('stay published: app/k (3); edit `keys[].retire.after`'),
  ]);
});

it('advises keep where replaced versions stay active', () => {
  expect(warnings(versions(3, 'active'))).toEqual([]);
  expect(warnings(versions(4, 'active'))).toEqual([
    expect.stringContaining('app/k (3); edit `keys[].rotation.keep`'),
  ]);
  expect(warnings(versions(4, 'active'), 'rotation: { keep: 7d }')).toEqual([]);
});

it('stays short with 3,000 versions', () => {
  const all = Array.from({ length: 60 }, (_, i) =>
    versions(50, i % 2 ? 'active' : 'deactivated', `app/k${i}`),
  );
  const found = warnings(all.flat(), 'publish: { as: app }');
  expect(found).toHaveLength(4);
  expect(found.join().length).toBeLessThan(4000);
});

it('names the large key set and the full token', async () => {
  const found = alarms(versions(192, 'deactivated'), RETIRING);
  expect((await expectAlarm('key-set-large', found)).about).toEqual(['app']);
  expect((await expectAlarm('key-versions-fill-token', found)).about).toEqual(['a']);
});
