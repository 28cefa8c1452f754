// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { failureOf, KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { rowOf } from '../../state/capabilities/table.ts';
import { KeyRows } from '../../state/tables/key-rows.ts';
import type { KeyState } from '../key-state.ts';
import { KeyLifecycle, stateAfter, TRANSITIONS, type Transition } from './key-lifecycle.ts';

const KEY = 'app/sign';
let fixture: KeyUseFixture;
let lifecycle: KeyLifecycle;
beforeEach(async () => {
  fixture = new KeyUseFixture();
  lifecycle = new KeyLifecycle(fixture.catalog, fixture.keys);
  await fixture.create(KEY, 'ES256');
});
afterEach(() => fixture.close());

const stateOf = (version: number, key = KEY): KeyState | undefined =>
  fixture.catalog.find(key, version)?.state;
const bring = async (state: KeyState, key = KEY): Promise<void> => {
  await fixture.catalog.changeStates([fixture.catalog.find(key, 1)!], state);
};

describe('key version states', () => {
  /** An independent transcription of NIST SP 800-57 part 1 revision 5, figure 5. */
  const ALLOWED: Readonly<Record<KeyState, readonly Transition[]>> = {
    'pre-activation': ['activate', 'compromise'],
    active: ['suspend', 'deactivate', 'roll-back', 'compromise'],
    suspended: ['resume', 'compromise'],
    deactivated: ['suspend', 'compromise', 'destroy'],
    'compromised-decrypts': ['compromise', 'destroy'],
    compromised: ['destroy'],
    'destroy-scheduled': ['resume', 'compromise'],
    destroying: [],
    destroyed: [],
  };
  /** Extra transitions that let encryption keys decrypt existing ciphertexts. */
  const OPENING: Partial<typeof ALLOWED> = {
    active: ['compromise --still-decrypt'],
    deactivated: ['compromise --still-decrypt'],
    compromised: ['resume --still-decrypt'],
  };
  const both = Object.entries(ALLOWED).flatMap(([from, ways]) => [
    [from, 'ES256', ways] as const,
    [from, 'A256GCM', [...ways, ...(OPENING[from as KeyState] ?? [])]] as const,
  ]);
  it.each(both)('allows only the NIST SP 800-57 transitions from %s: %s', async (from, algorithm, ways) => {
    const key = algorithm === 'ES256' ? KEY : 'app/box';
    if (key !== KEY) await fixture.create(key, algorithm);
    for (const transition of Object.keys(TRANSITIONS) as Transition[]) {
      await bring(from as KeyState, key);
      const to = stateAfter(transition, fixture.catalog.find(key, 1)!);
      const change = lifecycle.change(transition, key, 1);
      if (ways.includes(transition)) {
        expect((await change).state).toBe(to);
        expect(stateOf(1, key)).toBe(to);
      } else {
        const failure = await failureOf(change);
        expect(failure).toMatchObject({ reason: 'CONFLICT', performed: 'no' });
        expect(failure.message).toContain(`${key}#1 is ${from}`);
        expect(stateOf(1, key)).toBe(from);
      }
    }
  });

  it.each([
    ['deactivated', 'deactivated'],
    ['compromised', 'compromised'],
    ['compromised-decrypts', 'compromised'],
  ] as const)('cancelling the destruction of a %s version leaves it %s', async (from, to) => {
    await bring(from);
    for (const transition of ['destroy', 'resume'] as const) await lifecycle.change(transition, KEY, 1);
    expect(stateOf(1)).toBe(to);
  });

  it.each([
    ['deactivate', undefined],
    ['roll-back', 'rolled-back'],
  ] as const)(
    'a version that is suspended after `%s` resumes as it was, also after a restart',
    async (way, stateMark) => {
      for (const transition of [way, 'suspend'] as const) await lifecycle.change(transition, KEY, 1);
      expect(stateOf(1)).toBe('suspended');
      await fixture.catalog.reload();
      expect(stateOf(1)).toBe('suspended');
      await lifecycle.change('resume', KEY, 1);
      await fixture.catalog.reload();
      expect(stateOf(1)).toBe('deactivated');
      expect(fixture.catalog.find(KEY, 1).stateMark).toBe(stateMark);
    },
  );

  it.each([false, true])(
    'a retired version that is suspended resumes as retired (reload: %s)',
    async (reloads) => {
      const { catalog } = fixture;
      const deactivated = await lifecycle.change('deactivate', KEY, 1);
      await catalog.changeStates([deactivated], 'deactivated', [], undefined, { stateMark: 'retired' });
      await lifecycle.change('suspend', KEY, 1);
      if (reloads) await catalog.reload();
      expect(stateOf(1)).toBe('suspended');
      await lifecycle.change('resume', KEY, 1);
      await catalog.reload();
      expect(catalog.find(KEY, 1)).toMatchObject({ state: 'deactivated', stateMark: 'retired' });
    },
  );

  it('a deactivated version that is suspended can be marked compromised', async () => {
    for (const way of ['deactivate', 'suspend', 'compromise'] as const) await lifecycle.change(way, KEY, 1);
    await fixture.catalog.reload();
    expect(stateOf(1)).toBe('compromised');
  });

  it('the suspension of a deactivated version blocks a rollback, and is no state that an older build resumes', async () => {
    const { rollback } = rowOf('suspension of deactivated versions');
    await lifecycle.change('suspend', KEY, 1);
    expect(await rollback.uses(fixture)).toEqual([]);
    for (const way of ['resume', 'deactivate', 'suspend'] as const) await lifecycle.change(way, KEY, 1);
    expect(rollback.effect).toBe('blocks');
    expect(await rollback.uses(fixture)).toEqual([expect.stringContaining(`${KEY}@1: resume it`)]);
    expect(new KeyRows(fixture.store).settings(KEY, 1)?.state).toBe('suspended-deactivated');
  });

  it('rejects a transition of an unknown version or of the log key', async () => {
    await fixture.create('lastmile/log', 'Ed25519');
    for (const [name, version] of [
      [KEY, 2],
      [KEY, 0],
      ['app/none', 1],
      ['lastmile/log', 1],
    ] as const)
      expect(await failureOf(lifecycle.change('compromise', name, version))).toMatchObject({
        reason: 'REQUEST_INVALID',
      });
    expect(fixture.catalog.find('lastmile/log', 1)?.state).toBe('active');
  });

  it('a version ends up compromised if it is suspended and marked compromised concurrently', async () => {
    const [first, second] = await Promise.allSettled([
      lifecycle.change('suspend', KEY, 1),
      lifecycle.change('compromise', KEY, 1),
    ]);
    expect([first.status, second.status]).toEqual(['fulfilled', 'fulfilled']);
    expect(stateOf(1)).toBe('compromised');
  });
});

describe('preparing and activating the next key version', () => {
  it("a new key version inherits the previous version's tokens and algorithms, and becomes current only when activated", async () => {
    const prepared = await fixture.administration.prepareNext(KEY, []);
    expect(prepared).toMatchObject({
      version: 2,
      state: 'pre-activation',
      algorithms: ['ES256'],
      madeWith: 2,
    });
    expect(fixture.catalog.find(KEY, 0)?.version).toBe(1);
    expect(await failureOf(fixture.administration.prepareNext(KEY, []))).toMatchObject({
      reason: 'CONFLICT',
    });
    await lifecycle.change('activate', KEY, 2);
    expect(fixture.catalog.find(KEY, 0)?.version).toBe(2);
    expect(stateOf(1)).toBe('active');
    expect(await fixture.administration.prepareNext(KEY, ['one'])).toMatchObject({ version: 3, madeWith: 1 });
  });

  it('never reuses a version number, even that of a version lost from the state database', async () => {
    const rows = new KeyRows(fixture.store);
    for (const version of [4, 3]) rows.putLostVersion(KEY, version);
    expect(await fixture.administration.prepareNext(KEY, [])).toMatchObject({ id: `${KEY}#5`, version: 5 });
    await lifecycle.change('activate', KEY, 5);
    expect(await fixture.administration.prepareNext(KEY, [])).toMatchObject({ version: 6 });
  });

  it("lets a signing key switch algorithm, and applies that algorithm's required settings", async () => {
    await fixture.create('app/fast', 'ES256', { verify: 'never' });
    const next = (algorithm: string) => fixture.administration.prepareNext('app/fast', [], { algorithm });
    expect(await failureOf(next('ES257'))).toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(await failureOf(next('HS256'))).toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(await next('EdDSA')).toMatchObject({
      version: 2,
      algorithms: ['Ed25519'],
      spec: { type: 'ed25519' },
      verify: 'always',
    });
    await fixture.create('app/mac', 'HS256');
    expect(
      await failureOf(fixture.administration.prepareNext('app/mac', [], { algorithm: 'ES256' })),
    ).toMatchObject({
      message: 'ES256 is for sign, not mac',
    });
  });

  it('refuses activation until a token has passed the self-test', async () => {
    fixture.keys.forget(await fixture.administration.prepareNext(KEY, []));
    for (const token of fixture.tokens) token.fault = () => ({ reason: 'SESSION_LOST', performed: 'no' });
    expect(await failureOf(lifecycle.change('activate', KEY, 2))).toMatchObject({
      reason: 'TOKEN_UNREACHABLE',
    });
    expect(await failureOf(lifecycle.change('activate', KEY, 2))).toMatchObject({ reason: 'CONFLICT' });
    expect(stateOf(2)).toBe('pre-activation');
  });

  it('tests and activates a version that is still untested', async () => {
    fixture.keys.forget(await fixture.administration.prepareNext(KEY, []));
    await lifecycle.change('activate', KEY, 2);
    expect(fixture.keys.bindings(`${KEY}#2`)).toHaveLength(2);
  });

  it('refuses to activate a key version if its object on a token was replaced by another key after the version was prepared', async () => {
    const { objects } = await fixture.administration.prepareNext(KEY, []);
    expect((await failureOf(lifecycle.change('deactivate', KEY, 2))).reason).toBe('CONFLICT');
    fixture.tokens[1]!.replaceKey(objects[1]!.ckaId);
    expect(await failureOf(lifecycle.change('activate', KEY, 2))).toMatchObject({
      reason: 'CONFLICT',
      message: expect.stringMatching(/on token two, .*it is another key/),
    });
    expect(stateOf(2)).toBe('pre-activation');
    await lifecycle.change('deactivate', KEY, 2);
    expect((await fixture.administration.prepareNext(KEY, [])).version).toBe(3);
  });

  it('refuses activation if no token responds, but tolerates one of two hanging', async () => {
    await fixture.administration.prepareNext(KEY, []);
    for (const token of fixture.tokens) token.fault = () => ({ reason: 'SESSION_LOST', performed: 'no' });
    expect((await failureOf(lifecycle.change('activate', KEY, 2))).reason).toBe('TOKEN_UNREACHABLE');
    fixture.token.fault = () => undefined;
    fixture.tokens[1]!.hold('bind');
    expect((await lifecycle.change('activate', KEY, 2)).state).toBe('active');
  });

  it('refuses to activate a version until its precondition, such as having a certificate, is met', async () => {
    await fixture.administration.prepareNext(KEY, []);
    let rejectionReason: string | undefined = 'nobody has certified it';
    const careful = new KeyLifecycle(fixture.catalog, fixture.keys, (next, earlier) => {
      expect([next.id, earlier.map(({ id }) => id)]).toEqual([`${KEY}#2`, [`${KEY}#1`]]);
      return rejectionReason;
    });
    expect(await failureOf(careful.change('activate', KEY, 2))).toMatchObject({
      reason: 'CONFLICT',
      message: 'nobody has certified it',
    });
    rejectionReason = undefined;
    expect((await careful.change('activate', KEY, 2)).state).toBe('active');
  });

  it("refuses to prepare a version of an unknown key or of the broker's own keys", async () => {
    const log = await fixture.create('lastmile/log', 'Ed25519');
    // A former log key, from before lastmile.yaml named another.
    await fixture.catalog.add({ ...log, name: 'lastmile/old', id: 'lastmile/old#1', objects: [] });
    expect(await failureOf(lifecycle.change('suspend', 'lastmile/old', 1))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
    for (const name of ['app/none', 'lastmile/log', 'lastmile/old'])
      expect(await failureOf(fixture.administration.prepareNext(name, []))).toMatchObject({
        reason: 'REQUEST_INVALID',
      });
  });
});
