import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { makeMaterial } from '../../../test/fakes/fake-token-crypto.ts';
import { failureOf, KeyUseFixture } from '../../../test/fakes/key-use-fixture.ts';
import type { ImportKeyOptions } from '../../keys/new-key-request.ts';
import { logKeyWarnings } from './log-key.ts';

const LOG_KEY = 'lastmile/log';

let fixture: KeyUseFixture;
beforeEach(() => {
  fixture = new KeyUseFixture(['one', 'two']);
});
afterEach(() => fixture.close());

const warnings = (): string => logKeyWarnings(LOG_KEY, fixture).join('\n');

describe('N3: the key of the log', () => {
  it('N3: is asked for where there is none, and nothing is said once it signs', async () => {
    expect(warnings()).toContain(
      'it has no key; `lastmile keys create lastmile/log --purpose sign --algorithm Ed25519`',
    );
    await fixture.create(LOG_KEY, 'Ed25519');
    expect(warnings()).toBe('');
  });

  it('N3: signs on a token that is drained, and is waited for while its token is away', async () => {
    await fixture.create(LOG_KEY, 'Ed25519');
    fixture.token.drain();
    expect(warnings()).toBe('');
    fixture.token.setState('down');
    expect(warnings()).toBe(
      'the log is not signed now: token one is down; entries are still written, and will be signed when the key is available again; if it is permanently lost, see docs/runbooks/log-key-lost.md',
    );
    const again = await failureOf(fixture.create(LOG_KEY, 'Ed25519', { tokens: ['two'] }));
    expect(again.message).toContain('exists already; recreate it only if');
  });

  it('N3: has another one in its place once it is lost for good, and no other key has', async () => {
    const first = await fixture.create(LOG_KEY, 'Ed25519');
    await fixture.create('app/k', 'Ed25519', { tokens: ['one'] });
    fixture.token.initialiseAgain('serial-new');
    // Until somebody has said that the token there is the one that is meant, the old one may come back.
    expect((await failureOf(fixture.create(LOG_KEY, 'Ed25519', { tokens: ['two'] }))).message).toContain(
      'exists already',
    );
    await fixture.token.accept('serial-new');
    await fixture.keys.settled();
    expect(warnings()).toMatch(/^the log is not signed any more, its key is lost: no configured token has/);

    const second = await fixture.create(LOG_KEY, 'Ed25519', { tokens: ['two'] });
    expect(second).toMatchObject({ id: 'lastmile/log#2', state: 'active' });
    expect(fixture.catalog.find(LOG_KEY, 0)).toBe(second);
    // Its public half stays: what it has signed last is still the log's.
    expect(fixture.catalog.versions(LOG_KEY)).toMatchObject([
      { state: 'destroyed', objects: [{ publicKey: first.objects[0]!.publicKey }] },
      { version: 2 },
    ]);
    await fixture.catalog.reload();
    expect(fixture.catalog.versions(LOG_KEY).map(({ state }) => state)).toEqual(['destroyed', 'active']);
    expect(warnings()).toBe('');
    expect((await failureOf(fixture.create('app/k', 'Ed25519'))).message).toBe('key app/k exists already');
  });

  it('N3: has another one in its place each time that it is lost, on the same token too', async () => {
    for (const number of [1, 2, 3]) {
      const version = await fixture.create(LOG_KEY, 'Ed25519', { tokens: ['one'] });
      expect(version.id).toBe(`lastmile/log#${number}`);
      fixture.token.remove(version.objects[0]!.ckaId);
      fixture.token.login();
      await fixture.keys.settled();
      expect(warnings()).toContain('its key is lost');
    }
  });

  it('N3: is not lost while a token is configured that was never seen: it may be there', async () => {
    await fixture.create(LOG_KEY, 'Ed25519', { tokens: ['one'] });
    // Under a new name or label, and away since the start.
    fixture.token.knownSerial = undefined;
    fixture.token.setState('down');
    expect(warnings()).toContain('the log is not signed now');
    const again = await failureOf(fixture.create(LOG_KEY, 'Ed25519', { tokens: ['two'] }));
    expect(again.message).toContain('exists already');
  });

  const imported = (source: ImportKeyOptions['source']): Promise<unknown> =>
    fixture.administration.importKey({
      ...{ key: LOG_KEY, purpose: '', algorithms: ['Ed25519'], token: 'one', verify: '' },
      source,
    });

  it('N3: is none that was ever outside of a token: who had it there could sign another log', async () => {
    const blob = Buffer.from('a wrapped key');
    fixture.token.acceptBlob(blob, makeMaterial({ type: 'ed25519' }));
    const wrapped = { blob, unwrappingKeyId: '01', mechanism: 'aes-kwp', publicKeyPem: '' };
    expect(await failureOf(imported(wrapped))).toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(fixture.token.imports).toEqual([]);

    const object = { label: 'theirs', spec: { type: 'ed25519' }, purpose: 'sign' } as const;
    const theirs = { local: true, alwaysSensitive: true, neverExtractable: true, modifiable: false };
    for (const [i, more] of [
      { local: false },
      { alwaysSensitive: false },
      { neverExtractable: false },
    ].entries()) {
      const ckaId = `0${i}`.repeat(16);
      fixture.token.place({ ...object, ckaId }, { ...theirs, copyable: false, ...more });
      expect(await failureOf(imported({ ckaId })), ckaId).toMatchObject({ reason: 'KEY_UNUSABLE' });
    }
    const ckaId = 'ab'.repeat(16);
    fixture.token.place({ ...object, ckaId }, { ...theirs, copyable: false });
    await imported({ ckaId });
    expect(warnings()).toBe('');
  });
});
